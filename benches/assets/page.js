// Shows a plot's values under the pointer, or at a position that the arrow keys move.

/** @typedef {[x: number, y: number, xText: string, yText: string]} PlotPoint */
/** @typedef {{ points: PlotPoint[], value: Element, marker: SVGCircleElement }} PlotLine */

for (const figure of document.querySelectorAll("figure")) {
  const plot = figure.querySelector("svg");
  const caption = figure.querySelector("output");
  if (!plot || !caption) continue;
  const lines = [...figure.querySelectorAll("li")].flatMap((entry) => plotLine(entry, plot));
  follow(plot, lines, caption);
}

/**
 * @param {HTMLElement} entry The line's entry in the legend.
 * @param {SVGSVGElement} plot
 * @returns {PlotLine[]}
 */
function plotLine(entry, plot) {
  /** @type {PlotPoint[]} */
  const points = JSON.parse(entry.dataset.points ?? "[]");
  const [swatch, , value] = entry.children;
  if (points.length === 0) return [];
  const marker = document.createElementNS("http://www.w3.org/2000/svg", "circle");
  marker.classList.add(...swatch.classList);
  marker.classList.remove("swatch");
  plot.append(marker);
  return [{ points, value, marker }];
}

/**
 * @param {SVGSVGElement} plot
 * @param {PlotLine[]} lines
 * @param {Element} caption
 */
function follow(plot, lines, caption) {
  const all = lines.flatMap((line) => line.points).sort((a, b) => a[0] - b[0]);
  // Each curve of a search has its own rates, so a value names its rate unless the caption does.
  const isSparse = plot.querySelector(".markers") !== null;
  /** @type {PlotPoint | undefined} */
  let selected;
  /** @param {PlotPoint | undefined} point */
  const select = (point) => {
    selected = point;
    caption.textContent = point?.[2] ?? "";
    for (const line of lines) {
      const own = point && pointAt(line.points, point[0]);
      mark(line, own, isSparse && own && own[2] !== point[2] ? ` at ${own[2]}` : "");
    }
  };
  plot.addEventListener("pointermove", ({ clientX }) => {
    const { left, width } = plot.getBoundingClientRect();
    select(nearest(all, ((clientX - left) / width) * plot.viewBox.baseVal.width));
  });
  plot.addEventListener("pointerleave", () => select(undefined));
  plot.addEventListener("blur", () => select(undefined));
  plot.addEventListener("keydown", (event) => {
    const x = selected?.[0];
    /** @type {Record<string, PlotPoint | undefined>} */
    const targets = {
      ArrowLeft: all.findLast((point) => point[0] < (x ?? Infinity)),
      ArrowRight: all.find((point) => point[0] > (x ?? -Infinity)),
      Home: all.at(0),
      End: all.at(-1),
    };
    if (!(event.key in targets) || event.altKey || event.metaKey) return;
    event.preventDefault();
    select(targets[event.key] ?? selected);
  });
}

/**
 * The point of a line that is nearest to `x`, unless the line ends before it.
 * @param {PlotPoint[]} points
 * @param {number} x
 */
function pointAt(points, x) {
  const [first, last] = [points[0][0], points[points.length - 1][0]];
  const margin = Math.max((last - first) / points.length / 2, 1);
  return x >= first - margin && x <= last + margin ? nearest(points, x) : undefined;
}

/**
 * @param {PlotPoint[]} points
 * @param {number} x
 */
function nearest(points, x) {
  const distance = (/** @type {PlotPoint} */ point) => Math.abs(point[0] - x);
  return points.reduce(
    (best, point) => (distance(point) < distance(best) ? point : best),
    points[0],
  );
}

/**
 * @param {PlotLine} line
 * @param {PlotPoint | undefined} point
 * @param {string} suffix
 */
function mark({ value, marker }, point, suffix) {
  value.textContent = point ? point[3] + suffix : "";
  marker.r.baseVal.value = point ? 5 : 0;
  if (point) [marker.cx.baseVal.value, marker.cy.baseVal.value] = [point[0], point[1]];
}
