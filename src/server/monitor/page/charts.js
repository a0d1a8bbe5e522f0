// charts.js - graphs: their points from the servers' history and from the page's own refreshes, and the values under the pointer.

const SPAN_MS = 300000, LONG_SPAN_MS = 3600000; // a graph shows the first span, or as much of the second as it has
const LIVE_MS = 60000; // so much of a stream's or consumer's graph is what the page has seen itself
const COLOURS = ["var(--in)", "var(--out)", "var(--soft)"];

/** @type {(past: Past | undefined, key: string) => Point[]} */
const levels = (past, key) => (past?.[key] ? past.age_ms : []).flatMap((ms, at) => past?.[key][at] === null ? [] : [/** @type {Point} */ ([ms, past?.[key][at]])]);

/**
 * A counter's growth per second. Each rate holds for the whole time between its two samples.
 * @type {(past: Past | undefined, key: string) => Point[]}
 */
function growth(past, key) {
  return (past?.age_ms || []).flatMap((ms, at, ages) => {
    const before = past?.[key][at - 1], after = past?.[key][at];
    if (typeof before !== "number" || after === null) return [];
    const value = Math.max(0, after - before) * 1000 / Math.max(1, ages[at - 1] - ms);
    return /** @type {Point[]} */ ([[ages[at - 1] - 1, value], [ms, value]]);
  });
}

/**
 * The points of the first curve, and those of each further one where the curves before it have not begun.
 * @type {(curves: Point[][]) => Point[]}
 */
const joined = curves => curves.reduce((kept, curve) => [...curve.filter(([ms]) => !kept.length || ms > kept[0][0]), ...kept], []);

/**
 * The last hour of a stream or consumer. A former leader knows the time before the present one took over.
 * @type {(cluster: Cluster, lead: Listed, column: string, isRate: boolean) => Point[]}
 */
function lastHour({ servers }, lead, column, isRate) {
  const live = record(lead.row.id + column, isRate ? rateOf(lead, column) : lead.row[column] ?? undefined).filter(([ms]) => ms <= LIVE_MS);
  const pasts = servers.map(from => (isRate ? growth : levels)(from.detail?.history, column)).filter(curve => curve.length);
  return joined([live, ...pasts.sort((a, b) => a[a.length - 1][0] - b[b.length - 1][0])]);
}

/**
 * A follower does not count the messages that a filter takes, and knows only an upper bound. It fills the time before the exact curve.
 * @type {(cluster: Cluster, lead: Listed) => Record<string, Point[]>}
 */
function backlogCurves(cluster, lead) {
  const pending = lastHour(cluster, lead, "pending", false);
  const bound = lastHour(cluster, lead, "pending_at_most", false).filter(([ms]) => ms > (pending[0]?.[0] ?? -1));
  return { "to deliver": pending, "to acknowledge": lastHour(cluster, lead, "ack_pending", false), ...bound.length ? { "to deliver, at most": bound } : {} };
}

/**
 * The value at that age, between the two nearest points; undefined before the first.
 * @type {(curve: Point[], ms: number) => number | undefined}
 */
function valueAt(curve, ms) {
  const next = curve.findIndex(([age]) => age <= ms);
  if (next < 0) return curve.length && curve[curve.length - 1][0] - ms < 2 * PERIOD_MS ? curve[curve.length - 1][1] : undefined;
  if (next === 0) return curve[0][0] === ms ? curve[0][1] : undefined;
  const [[fromMs, from], [toMs, to]] = curve.slice(next - 1);
  return from + (to - from) * (fromMs - ms) / (fromMs - toMs);
}

/** @type {Map<string, (share: number) => string>} by the id of each graph: the text for a place, as a share of its width */
const readings = new Map();
let pointer = { x: -1, y: -1 };

/** Call also after a refresh, which changes the plots under a pointer that rests. */
function showReading() {
  for (const old of document.querySelectorAll(".reading")) old.remove();
  const plot = document.elementFromPoint(pointer.x, pointer.y)?.closest(".plot");
  if (!plot) return;
  const { left, width } = plot.getBoundingClientRect(), share = Math.min(1, Math.max(0, (pointer.x - left) / width));
  plot.append(element("div", { class: share < 0.5 ? "reading" : "reading leftwards", style: `left:${100 * share}%` },
    element("output", {}, readings.get(plot.closest("section")?.id || "")?.(share) || "")));
}
for (const type of /** @type {const} */ (["pointermove", "pointerdown"])) {
  addEventListener(type, event => {
    pointer = { x: event.clientX, y: event.clientY };
    showReading();
  });
}

/** @type {(id: string, heading: string, all: Record<string, Point[]>, format: (value: number) => string) => Element} */
function chart(id, heading, all, format) {
  const oldest = Math.max(0, ...Object.values(all).map(curve => curve[0]?.[0] || 0));
  const span = oldest < SPAN_MS + 2 * PERIOD_MS ? SPAN_MS : Math.min(LONG_SPAN_MS, Math.ceil(oldest / SPAN_MS) * SPAN_MS);
  const curves = Object.values(all).map(curve => {
    const first = valueAt(curve, span), inside = curve.filter(([ms]) => ms < span);
    return first === undefined ? inside : /** @type {Point[]} */ ([[span, first], ...inside]);
  });
  const most = Math.max(1, ...curves.flat().map(([, value]) => value));
  const lines = curves.map((curve, at) => element("polyline", {
    stroke: COLOURS[at], points: curve.map(([ms, value]) => `${(1000 * (1 - ms / span)).toFixed(1)},${(99 - 98 * value / most).toFixed(1)}`).join(" "),
  }));
  const plot = element("div", { class: "plot" }, element("svg", { viewBox: "0 0 1000 100", preserveAspectRatio: "none", role: "img", "aria-label": heading }, ...lines));
  const made = Date.now();
  readings.set(id, share => [new Date(made - span * (1 - share)).toLocaleTimeString(), ...Object.keys(all).map((name, at) => {
    const value = valueAt(curves[at], span * (1 - share));
    return `${name}: ${value === undefined ? "no data" : format(value)}`;
  })].join("\n"));
  const legend = Object.keys(all).flatMap((name, at) => [element("i", { style: "background:" + COLOURS[at] }), name]);
  return section(id, heading, element("div", {}, element("div", { class: "axis" }, format(most)), plot,
    element("div", { class: "axis" }, element("span", {}, span / 60000 + " min ago"), element("span", {}, "now"))), { half: true, legend });
}
