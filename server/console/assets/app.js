// Starts the console, and chooses the page for the address and the login session.

import { link, pathSegments, pathText } from "./address.js";
import { apiEvents } from "./api.js";
import { afterNextDraw, h, mount } from "./dom.js";
import { sentence } from "./format.js";
import { frame } from "./frame.js";
import { redrawIfAged, useHealth } from "./health.js";
import { handleShortcut } from "./keyboard.js";
import {
  dropAllData,
  dropUnusedData,
  POLL_INTERVAL_MS,
  reload,
  startPolling,
  useApi,
} from "./live-data.js";
import { aclsPage } from "./pages/acls.js";
import { brokerPage } from "./pages/broker.js";
import { brokersPage } from "./pages/brokers.js";
import { groupPage } from "./pages/group.js";
import { groupsPage } from "./pages/groups.js";
import { loginPage } from "./pages/login.js";
import { metricsPage } from "./pages/metrics.js";
import { overviewPage } from "./pages/overview.js";
import { quotasPage } from "./pages/quotas.js";
import { reassignmentsPage } from "./pages/reassignments.js";
import { topicPage } from "./pages/topic.js";
import { topicsPage } from "./pages/topics.js";
import { trafficPage } from "./pages/traffic.js";
import { forgetShownTopic } from "./records/browser.js";
import { onSessionKeyChange } from "./session-key.js";
import { restoreTheme } from "./theme.js";
import { closeDialog } from "./widgets/dialog.js";
import { emptyState, errorState } from "./widgets/states.js";
import { forgetUnknownOutcomes } from "./widgets/unknown-outcomes.js";

const SESSION_INTERVAL_MS = 30_000;

let shownPath = pathText();
/** The session of a node that is starting is incomplete. */
let isNodeReady = false;

restoreTheme();
startPolling(redrawIfAged);
onSessionKeyChange(() => {
  forgetUser();
  dropAllData();
});
addEventListener("keydown", handleShortcut);
addEventListener("hashchange", followAddress);
apiEvents.addEventListener("login_required", () => reload("session"));
mount(/** @type {Element} */ (document.getElementById("console")), () => {
  const view = consoleView();
  dropUnusedData();
  return view;
});

function consoleView() {
  const { data: session, error } = useApi(
    "session",
    {},
    {},
    isNodeReady ? SESSION_INTERVAL_MS : POLL_INTERVAL_MS,
  );
  if (!session) return error && h("main.centered", {}, errorState(error));
  isNodeReady = session.nodeId !== null && session.unavailableReason === null;
  if (session.unavailableReason) {
    return h(
      "main.centered",
      {},
      emptyState("warning", "The console is not available", sentence(session.unavailableReason)),
    );
  }
  if (session.loginRequired && session.user === null) {
    forgetUser();
    document.title = "Log in · chiplog";
    return loginPage(session);
  }
  useHealth();
  const page = pageFor(session);
  document.title = [...page.trail.map((step) => step.label).reverse(), "chiplog"].join(" · ");
  return frame(session, page);
}

/**
 * @param {LoginSessionJson} session
 * @returns {PageView}
 */
function pageFor(session) {
  const [section = "", name = "", tab = ""] = pathSegments();
  switch (section) {
    case "":
      return overviewPage();
    case "metrics":
      return metricsPage();
    case "traffic":
      return trafficPage(name);
    case "brokers":
      return name ? brokerPage(name, tab) : brokersPage();
    case "topics":
      return name ? topicPage(session, name, tab) : topicsPage(session);
    case "groups":
      return name ? groupPage(session, name, tab) : groupsPage();
    case "reassignments":
      return reassignmentsPage();
    case "acls":
      return aclsPage();
    case "quotas":
      return quotasPage();
    default:
      return {
        trail: [{ label: "Not found" }],
        content: emptyState(
          "search",
          "This page does not exist",
          h("a", { href: link([]) }, "Go to the overview"),
        ),
      };
  }
}

function forgetUser() {
  closeDialog();
  forgetUnknownOutcomes();
}

function followAddress() {
  const isOtherPage = pathText() !== shownPath;
  shownPath = pathText();
  if (isOtherPage) {
    closeDialog();
    forgetShownTopic();
  }
  afterNextDraw(() => {
    if (!isOtherPage) return;
    scrollTo(0, 0);
    // The next Tab goes into the new page, unless the user is moving between its tabs.
    if (!document.activeElement?.closest(".tabs"))
      document.querySelector("main")?.focus({ preventScroll: true });
  });
}
