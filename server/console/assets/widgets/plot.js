// A plot over time. Its legend has the newest values, or those under the pointer in any plot.

import { h, redraw } from "../dom.js";
import {
  bytesPerSecond,
  clockTime,
  compact,
  latency,
  percent,
  perSecond,
  UNKNOWN,
} from "../format.js";
import { isDark } from "../theme.js";

/** @import uPlot from "../vendor/uplot/uPlot.esm.js" */

const AXIS_FONT = '11px "Inter", system-ui, sans-serif';
const TIME_STEPS_MS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 21_600, 86_400].map(
  (seconds) => 1000 * seconds,
);
const BINARY_STEPS = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

/** @type {Record<PlotDescription["unit"], { format: (value: number) => string, leastTop: number }>} */
const UNITS = {
  bytesPerSecond: { format: bytesPerSecond, leastTop: 1024 },
  perSecond: { format: perSecond, leastTop: 1 },
  milliseconds: { format: latency, leastTop: 0.1 },
  ratio: { format: percent, leastTop: 0.1 },
  count: { format: compact, leastTop: 4 },
};

/** @type {WeakMap<Element, { chart: uPlot, digest: string }>} */
const charts = new WeakMap();
const resizes = new ResizeObserver((entries) => {
  for (const { target } of entries) charts.get(target)?.chart.setSize(sizeOf(target));
});

/** @type {number | undefined} */
let pointedTimeMs;

/** @type {typeof uPlot | "loading" | "failed" | undefined} */
let library;

/** @param {PlotDescription} description */
export function plot(description) {
  const { title, unit, times, series } = description;
  if (library === undefined) void loadLibrary();
  const pointed = times.indexOf(pointedTimeMs ?? NaN);
  const legend = series.map(({ label, values }, index) => {
    const value = values.at(pointed) ?? null;
    return h(
      "div",
      {},
      h("dt", {}, h("span.swatch", { class: `series-${index}` }), label),
      h("dd", {}, value === null ? UNKNOWN : UNITS[unit].format(value)),
    );
  });
  const hasValues = series.some(({ values }) => values.some((value) => value !== null));
  const canvas = h("div.plot-area", {
    key: `${unit} ${isDark()}`,
    role: "img",
    "aria-busy": String(library === "loading"),
    "aria-label": `${title} over time`,
    afterDraw: (element) => paint(element, description),
    afterRemove: (element) => {
      resizes.unobserve(element);
      charts.get(element)?.chart.destroy();
    },
  });
  const placeholder =
    times.length < 2
      ? "Collecting the first points…"
      : !hasValues
        ? "No requests in this period"
        : library === "failed" && "The plot could not be loaded. Reload the page.";
  return h(
    "section.card.plot",
    {},
    h(
      "header",
      {},
      h("h2", {}, title),
      pointed >= 0 && h("span.muted", {}, clockTime(times[pointed])),
    ),
    h("dl.legend", {}, legend),
    placeholder ? h("p.plot-area.muted", {}, placeholder) : canvas,
  );
}

/** uPlot is as large as the rest of the console, so it loads while the first plot waits for its data. */
async function loadLibrary() {
  library = "loading";
  try {
    library = (await import("../vendor/uplot/uPlot.esm.js")).default;
  } catch {
    library = "failed";
  }
  redraw();
}

/**
 * @param {HTMLElement} element
 * @param {PlotDescription} description
 */
function paint(element, description) {
  if (typeof library !== "function") return;
  const { times, series } = description;
  // Earlier points change when a broker's share is added or goes missing.
  const sums = series.map(({ values }) => values.reduce((sum, it) => Number(sum) + Number(it), 0));
  const digest = `${times[0]} ${times.at(-1)} ${sums}`;
  const known = charts.get(element);
  if (known?.digest === digest) return;
  /** @type {uPlot.AlignedData} */
  const data = [times, ...series.map(({ values }) => values)];
  known?.chart.setData(data);
  charts.set(element, {
    chart: known?.chart ?? new library(options(element, description), data, element),
    digest,
  });
  if (!known) resizes.observe(element);
}

/**
 * @param {HTMLElement} element
 * @param {PlotDescription} description
 * @returns {uPlot.Options}
 */
function options(element, { unit, series }) {
  const { format, leastTop } = UNITS[unit];
  // The style sheet has the colours: those of text and border for the axes, and those of the legend.
  const style = getComputedStyle(element);
  const swatches = [...(element.parentElement?.querySelectorAll(".swatch") ?? [])];
  const colours = swatches.map((swatch) => getComputedStyle(swatch).backgroundColor);
  const axis = { stroke: style.color, font: AXIS_FONT, ticks: { show: false } };
  return {
    ...sizeOf(element),
    ms: 1,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "plots" }, points: { size: 7 } },
    scales: { y: { range: (_chart, _least, most) => [0, Math.max(most * 1.15, leastTop)] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 64,
        incrs: TIME_STEPS_MS,
        grid: { show: false },
        values: (_chart, ticks, _axis, _space, stepMs) =>
          ticks.map((ms) => clockTime(ms).slice(0, stepMs < 60_000 ? 8 : 5)),
      },
      {
        ...axis,
        size: unit === "bytesPerSecond" ? 74 : 58,
        space: 28,
        grid: { stroke: style.borderTopColor, width: 1 },
        ...(unit === "bytesPerSecond" && { incrs: BINARY_STEPS }),
        values: (_chart, ticks) => ticks.map((value) => (value === 0 ? "0" : format(value))),
      },
    ],
    series: [{}, ...series.map((_, index) => line(colours[index]))],
    hooks: { setCursor: [followPointer] },
  };
}

/**
 * @param {string} colour As `rgb(…)`.
 * @returns {uPlot.Series}
 */
function line(colour) {
  const withAlpha = (/** @type {number} */ alpha) =>
    colour.replace("rgb(", "rgba(").replace(")", `, ${alpha})`);
  return {
    stroke: colour,
    width: 1.75,
    // A value between two gaps has no line.
    points: {
      show: false,
      size: 4,
      fill: colour,
      filter: (chart, index) => isolatedPoints(chart.data[index]),
    },
    fill: ({ ctx, bbox }) => {
      const gradient = ctx.createLinearGradient(0, bbox.top, 0, bbox.top + bbox.height);
      gradient.addColorStop(0, withAlpha(0.2));
      gradient.addColorStop(1, withAlpha(0.01));
      return gradient;
    },
  };
}

/** @param {ArrayLike<number | null | undefined>} values */
function isolatedPoints(values) {
  const has = (/** @type {number} */ index) => typeof values[index] === "number";
  return Array.from(values, (_, index) => index).filter(
    (index) => has(index) && !has(index - 1) && !has(index + 1),
  );
}

/** @param {uPlot} chart */
function followPointer({ cursor, data }) {
  const timeMs = typeof cursor.idx === "number" ? data[0][cursor.idx] : undefined;
  if (timeMs === pointedTimeMs) return;
  pointedTimeMs = timeMs;
  redraw();
}

/** @param {Element} element */
function sizeOf(element) {
  return { width: element.clientWidth, height: element.clientHeight };
}
