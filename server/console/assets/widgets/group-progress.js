// A group's lag in time, the rates of writing and reading, and its time to catch up.

import { duration, perSecond, UNKNOWN } from "../format.js";
import { muted } from "./figures.js";
import { missingBrokers } from "./missing-brokers.js";

/** @typedef {{ progress: ProgressJson | null }} WithProgress */

/** @type {Record<string, { title: string, note: string, value: (progress: ProgressJson) => View }>} */
const FIGURES = {
  lagSeconds: {
    title: "Time lag",
    note: "age of the oldest unread record",
    value: ({ lagSeconds, isLowerBound }) =>
      isLowerBound
        ? [muted("at least "), seconds(Math.floor(lagSeconds))]
        : seconds(Math.ceil(lagSeconds)),
  },
  writeRate: {
    title: "Written",
    note: "records, in the last minute",
    value: ({ writeRate }) => perSecond(writeRate),
  },
  readRate: {
    title: "Read",
    note: "committed, in the last minute",
    value: ({ readRate }) => perSecond(readRate),
  },
  catchUpSeconds: {
    title: "Catches up",
    note: "from the difference of these rates",
    value: ({ catchUpSeconds }) => {
      if (catchUpSeconds === null) return "not at this rate";
      return catchUpSeconds === 0 ? muted("caught up") : `in ${seconds(Math.ceil(catchUpSeconds))}`;
    },
  },
};

/** @type {Record<string, TableColumn<WithProgress>>} */
export const PROGRESS_COLUMNS = Object.fromEntries(
  Object.entries(FIGURES).map(([sort, { title, note, value }]) => [
    sort,
    {
      title,
      sort,
      kind: "number",
      hint: `${title}: ${note}`,
      cell: ({ progress }) => (progress ? value(progress) : muted()),
    },
  ]),
);

/** @param {WithProgress} group */
export function progressFigures({ progress }) {
  return Object.values(FIGURES).map(({ title, note, value }) => ({
    label: title,
    value: progress ? value(progress) : UNKNOWN,
    note,
  }));
}

/** @param {ReportedJson | undefined} data */
export function missingProgress(data) {
  return missingBrokers(data, "of the time lags and rates");
}

/** @param {number} whole */
function seconds(whole) {
  return whole === 0 ? "0 s" : duration(whole * 1000);
}
