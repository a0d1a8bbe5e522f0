// widgets.js - numbers as text, and the parts of the page. Text always becomes a text node, never markup.

const SHORT_CHARS = 16; // a text up to this length stays on one line

/** @type {(value: number, step: number, units: string[]) => string} */
function scaled(value, step, units) {
  let at = 0;
  for (; value >= step - 0.5 && at < units.length - 1; at++) value /= step;
  const digits = at === 0 ? (value < 10 && value % 1 ? 1 : 0) : value < 10 ? 2 : value < 100 ? 1 : 0;
  return (value.toFixed(digits) + " " + units[at]).trim();
}
/** @type {(value: number) => string} */
const count = value => scaled(value, 1000, ["", "k", "M", "G", "T", "P"]);
/** @type {(bytes: number) => string} */
const size = bytes => scaled(Math.round(bytes), 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
/** @type {(value: number) => string} */
const exact = value => value.toLocaleString("en");
/** @type {(ns: number) => string} */
function time(ns) {
  const s = Math.floor(ns / 1e9);
  if (s < 60) return scaled(ns, 1000, ["ns", "µs", "ms", "s"]);
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  return s < 86400 ? `${Math.floor(s / 3600)} h ${Math.floor(s / 60) % 60} min` : `${Math.floor(s / 86400)} d ${Math.floor(s / 3600) % 24} h`;
}
/** @type {(ms: number) => string} */
const age = ms => ms < 1000 ? "0 s" : ms < 60000 ? Math.floor(ms / 1000) + " s" : time(ms * 1e6);
/** @type {(value: number | undefined, format?: (value: number) => string) => string} */
const perSecond = (value, format = count) => value === undefined ? "–" : format(value);

/** @type {(value: number | null, format?: (value: number) => string) => string} a server sends null for what it does not know */
const known = (value, format = count) => value === null ? "unknown" : format(value);
/** @type {(value: number, format: (value: number) => string) => string} for a sum that lacks parts */
const atLeast = (value, format) => value ? "≥ " + format(value) : "unknown";

/** @type {(text: string, used: number, limit: number, format: (value: number) => string) => Content} "3 of 10", in red from nine tenths on */
const ofLimit = (text, used, limit, format) => (used > 0 && used >= 0.9 * limit ? wrong : String)(`${text} of ${format(limit)}`);

/** @type {(id: string) => HTMLElement} */
const byId = id => /** @type {HTMLElement} */ (document.getElementById(id));

/** @type {(tag: string, attributes: Record<string, string>, ...children: Content[]) => Element} */
function element(tag, attributes, ...children) {
  const made = tag === "svg" || tag === "polyline" ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag);
  for (const name in attributes) made.setAttribute(name, attributes[name]);
  made.append(...children.filter(child => child !== ""));
  return made;
}
/** @type {(text: string, to: Record<string, string> | URLSearchParams) => Element} */
const link = (text, to) => element("a", { href: "#" + new URLSearchParams(to) }, text);
/** @type {(text: string | undefined) => Content} */
const wrong = text => text ? element("span", { class: "wrong" }, text) : "";
/** @type {(text: string) => Element} */
const nothing = text => element("div", { class: "none" }, text);
/** @type {(text: string, ...note: Content[]) => Element} */
const title = (text, ...note) => element("h2", { class: "title" }, text + " ", element("small", {}, ...note));

/** @type {(id: string, heading: string, body: Element, more?: {half?: boolean, legend?: Content[]}) => Element} */
function section(id, heading, body, { half = false, legend = [] } = {}) {
  return element("section", { id, class: half ? "half" : "" }, element("h2", {}, heading + " ", element("span", { class: "legend" }, ...legend)),
    element("div", { class: "scroll" }, body));
}

/** @type {(list: [string, string, boolean?][]) => Element} */
const tiles = list => element("div", { class: "tiles" }, ...list.map(([value, label, bad]) =>
  element("div", { class: bad ? "tile bad" : "tile" }, element("b", {}, value), element("small", {}, label))));

/** @type {(list: [string, Content][]) => Element} */
const facts = list => element("dl", {}, ...list.filter(([, value]) => value !== "").flatMap(([name, value]) =>
  [element("dt", {}, name), element("dd", {}, value)]));

/**
 * A document of the API as facts: "placement.cluster" for a member of a member, and durations as times.
 * @type {(document: object, prefix?: string) => [string, Content][]}
 */
function flattened(document, prefix = "") {
  const DURATION = /(age|window|wait|threshold|heartbeat|expires|ttl|timeout|remaining|backoff\.\d+)$/;
  return Object.entries(document).flatMap(([key, value]) => {
    const name = prefix + key;
    if (Array.isArray(value) && value.every(item => typeof item === "string")) return [[name, value.join(", ")]];
    if (typeof value === "object") return value === null ? [] : flattened(value, name + ".");
    return [[name, typeof value === "number" && value > 0 && DURATION.test(name) ? time(value) : String(value)]];
  });
}

/** @type {<T>(columns: Column<T>[], items: T[], empty: string, head?: (column: Column<T>) => Element) => Element} */
function table(columns, items, empty, head) {
  if (!items.length) return nothing(empty);
  const heads = columns.map(head || (column => element("th", { class: column.kind || "t" }, column.title)));
  const rows = items.map(item => element("tr", {}, ...columns.map(column => {
    const cell = element("td", { class: column.kind || "t", "data-label": column.title }, column.cell(item));
    if (!column.kind && (cell.textContent || "").length > SHORT_CHARS) cell.classList.add("long");
    return cell;
  })));
  for (const row of rows) row.setAttribute("data-key", row.firstElementChild?.querySelector("a")?.getAttribute("href") || row.firstChild?.textContent || "");
  return element("table", {}, element("thead", {}, element("tr", {}, ...heads)), element("tbody", {}, ...rows));
}

/** Turns each table that is wider than its section into cards. */
function fitTables() {
  for (const one of document.querySelectorAll("table")) {
    one.classList.remove("cards");
    one.classList.toggle("cards", innerWidth <= 760 || one.offsetWidth > /** @type {Element} */ (one.parentElement).clientWidth);
  }
}
