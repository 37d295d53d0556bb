// What pages return: descriptions of elements, which `dom.js` applies to the document.

/** Strings and numbers are always text. `false`, `null` and `undefined` are nothing. */
type View = ElementView | string | number | false | null | undefined | View[];

interface ElementView {
  tag: string;
  properties: ElementViewProperties;
  children: View[];
}

/** Names that are not listed here are attributes. */
interface ElementViewProperties {
  /** Identifies the element among its siblings when their order changes. */
  key?: string | number;
  class?: string | false;
  width?: string;
  value?: string;
  checked?: boolean;
  /** Called after each drawing. An element with it and without children manages its own content. */
  afterDraw?: (element: HTMLElement) => void;
  /** Called once the element has left the document. */
  afterRemove?: (element: HTMLElement) => void;
  onclick?: (event: MouseEvent) => void;
  onkeydown?: (event: KeyboardEvent) => void;
  oninput?: (event: Event & { target: HTMLInputElement }) => void;
  onchange?: (event: Event & { target: HTMLInputElement }) => void;
  onsubmit?: (event: SubmitEvent & { target: HTMLFormElement }) => void;
  onclose?: (event: Event) => void;
  [attribute: string]: unknown;
}

interface PageView {
  /** The way to the page, as links. The last entry is its title. */
  trail: { label: string; href?: string }[];
  content: View;
}

interface TableColumn<Row> {
  title: string;
  cell: (row: Row) => View;
  /** The API's name for the order by this column. */
  sort?: string;
  /** Numbers are aligned right and first sorted downwards; the name takes the spare width. */
  kind?: "number" | "name" | "wide";
  hint?: string;
}

interface PlotDescription {
  title: string;
  unit: "bytesPerSecond" | "perSecond" | "milliseconds" | "ratio" | "count";
  /** In ms since 1970. */
  times: number[];
  series: { label: string; values: (number | null)[] }[];
}
