// Tables, and lists that the node searches, sorts and pages by the parameters in the address.

import { parameter, setParameters } from "../address.js";
import { h } from "../dom.js";
import { count } from "../format.js";
import { button, searchField, select } from "./controls.js";
import { icon } from "./icons.js";
import { emptyState, whenLoaded } from "./states.js";

const PAGE_SIZES = [25, 50, 100, 500];

/**
 * @template Row
 * @typedef {object} TableDescription
 * @property {string} label What the rows are, in the plural.
 * @property {TableColumn<Row>[]} columns
 * @property {(row: Row) => string | number} keyOf
 * @property {string} [defaultSort] The node's order. With it the titles of columns sort.
 * @property {(row: Row) => boolean} [isCurrent]
 */

/**
 * The parameters of a list, from the address.
 * @param {string[]} filters The names of further ones.
 * @returns {QueryParameters}
 */
export function listParameters(...filters) {
  return Object.fromEntries(
    ["q", "sort", "order", "page", "size", ...filters].map((name) => [name, parameter(name)]),
  );
}

/**
 * A card with a search field, filters, one page of a list, and the way to its other pages.
 * @template Row
 * @param {import("../live-data.js").LiveData<ListPageJson<Row>>} live
 * @param {TableDescription<Row> & { filters?: View, note?: View, empty: View }} description
 */
export function pagedList(live, description) {
  const { label, filters, note, empty } = description;
  const noMatch = () =>
    emptyState(
      "search",
      `No ${label} match “${parameter("q")}”`,
      button("Clear the search", () => setParameters({ q: "" })),
    );
  return h(
    "section.card",
    { "aria-busy": String(live.isOutdated) },
    h("div.toolbar", {}, searchField(`Search ${label}`), filters),
    note,
    whenLoaded(live, (page) => {
      if (page.total > 0) return [table(page.items, description), pager(page)];
      return parameter("q") ? noMatch() : empty;
    }),
  );
}

/**
 * A click on a row, or Enter, activates its element of the class `name`.
 * @template Row
 * @param {Row[]} rows
 * @param {TableDescription<Row>} description
 */
export function table(rows, { label, columns, keyOf, defaultSort, isCurrent }) {
  const line = (/** @type {Row} */ row) =>
    h(
      "tr",
      {
        key: keyOf(row),
        tabindex: -1,
        onclick: openRow,
        "aria-current": isCurrent?.(row) && "true",
      },
      columns.map((column) =>
        h("td", { class: column.kind && `${column.kind}-cell` }, column.cell(row)),
      ),
    );
  return h(
    "div.table",
    { key: "table" },
    h(
      "table",
      { "aria-label": label },
      h(
        "thead",
        {},
        h(
          "tr",
          {},
          columns.map((column) => columnHeader(column, defaultSort)),
        ),
      ),
      h("tbody", {}, rows.map(line)),
    ),
  );
}

/** @param {MouseEvent} event */
function openRow(event) {
  const [row, target] = /** @type {HTMLElement[]} */ ([event.currentTarget, event.target]);
  const isSelecting = event.isTrusted && !getSelection()?.isCollapsed;
  if (target.closest("a, button") || isSelecting) return;
  /** @type {HTMLElement | null} */ (row.querySelector(".name"))?.click();
}

/**
 * @template Row
 * @param {TableColumn<Row>} column
 * @param {string | undefined} defaultSort
 */
function columnHeader({ title, sort, kind, hint }, defaultSort) {
  const properties = { scope: "col", class: kind && `${kind}-cell`, title: hint };
  if (!sort || !defaultSort) return h("th", properties, title);
  const isSorted = (parameter("sort") || defaultSort) === sort;
  const isDescending = parameter("order") === "desc";
  const startsDescending = (kind === "number" && sort !== defaultSort) || sort === "problems";
  const order = (isSorted ? !isDescending : startsDescending) ? "desc" : "asc";
  return h(
    "th",
    { ...properties, "aria-sort": isSorted && (isDescending ? "descending" : "ascending") },
    h(
      "button",
      { onclick: () => setParameters({ sort, order, page: "" }) },
      title,
      isSorted && icon(isDescending ? "down" : "up"),
    ),
  );
}

/** @param {ListPageJson<unknown>} page */
function pager({ items, total, page, size }) {
  const first = (page - 1) * size + 1;
  const last = Math.ceil(total / size);
  const sizes = [...new Set([...PAGE_SIZES, size])].sort((a, b) => a - b);
  /** @type {(name: "left" | "right", label: string, shortcut: string, to: number) => View} */
  const step = (name, label, shortcut, to) => {
    const exists = to >= 1 && to <= last;
    // A button with `disabled` would lose the focus on the last page.
    return h(
      "button.button.square",
      {
        "aria-label": label,
        title: `${label} (${shortcut})`,
        "data-shortcut": shortcut,
        "aria-disabled": String(!exists),
        onclick: () => exists && setParameters({ page: to }),
      },
      icon(name),
    );
  };
  return h(
    "footer.pager",
    {},
    h("span.muted", {}, `${count(first)}–${count(first + items.length - 1)} of ${count(total)}`),
    total > PAGE_SIZES[0] && [
      select(
        sizes.map((it) => [String(it), `${it} rows`]),
        {
          "aria-label": "Rows on a page",
          value: String(size),
          onchange: ({ target }) => setParameters({ size: target.value, page: "" }),
        },
      ),
      step("left", "Previous page", "[", page - 1),
      step("right", "Next page", "]", page + 1),
    ],
  );
}
