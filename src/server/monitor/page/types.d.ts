// types.d.ts - what /dashboardz?cluster=1 says, and the page's own shapes. "./dev lint" checks the scripts against it.

/** A row of a table of the server (table.h). */
interface Row {
  id: string;
  order: string;
  [column: string]: any;
}
interface Table { total: number; matched: number; before: number; rows: Row[] }

interface Finding {
  kind: string; severity: string; rank: number;
  account: string; label: string; stream: string; consumer: string; about: string;
  cause: string; advice: string;
  /** Of an effect: the kind of its cause. */
  caused_by?: string;
}
/** Samples, the oldest first: "age_ms", and an array for each figure with null where it was not known. */
type Past = { span_ms: number; age_ms: number[] } & Record<string, any>;
interface Replica { name: string; offline?: boolean; current?: boolean; lag?: number | null; active?: number }
interface Origin { name: string; lag: number; active: number; filter_subject?: string; error?: { description: string } }
interface Quantiles { p50: number; p99: number; count: number }
/** A connection as /routez and /gatewayz have it. */
type Link = Record<string, any>;

interface Data {
  server_id: string; server_name: string; cluster: string; ringbus_version: string; now: string; start: string; accepting: boolean;
  cpu: number; mem: number; connections: number; subscriptions: number; slow_consumers: number;
  in_msgs: number; out_msgs: number; in_bytes: number; out_bytes: number;
  findings: Finding[];
  finding_counts: Record<string, number>;
  effect_counts?: Record<string, number>;
  jetstream?: {
    storage: number; max_storage: number; led_streams: number; led_consumers: number; led_messages: number; pending: number; ack_pending: number;
    unserved_streams?: number;
    meta?: { leader?: string; lag: number; replicas?: Replica[]; leader_moves?: Record<string, number> };
  };
  // Of some views:
  table?: Table;
  detail?: {
    leads: boolean; row: Row; replicas?: Replica[]; history?: Past;
    config?: object; state?: object; mirror?: Origin; sources?: Origin[]; info?: Record<string, any>;
  };
  connection?: Row;
  shards?: ({ loop_ns?: Quantiles; delivery_ns?: Quantiles } & Record<string, any>)[];
  subjects?: { subject: string; account: string; msgs: number; bytes: number }[];
  history?: Past;
  routez?: { routes: Link[]; lanes?: Link[] };
  gatewayz?: { name?: string; outbound_gateways: Record<string, { connection: Link }>; inbound_gateways: Record<string, { connection: Link }[]> };
  slow?: Table;
  throttled?: Table;
  leafs?: Table;
}
interface Answer { name: string; answer?: { data?: Data; error?: { description: string } }; problem?: string; advice?: string }

interface Cluster {
  /** Those that have answered, the asked one first. */
  servers: Data[];
  silent: { name: string; cause: string; advice: string }[];
  /** Those that have answered this page before, and that the asked server has lost. */
  gone: string[];
  /** Some server's part is missing, so sums are lower bounds. */
  partial: boolean;
}
/** A row with the server that has sent it. */
interface Listed { row: Row; from: Data }
/** The tables of all servers as one. */
type Merged = Omit<Table, "rows"> & { rows: Listed[] };

type Content = Node | string;
/** A point of a curve: its age in milliseconds, and its value. */
type Point = [number, number];
interface Column<T> {
  title: string;
  cell: (item: T) => Content;
  /** A number, a sentence, or a name. */
  kind?: "n" | "w";
  /** The server's column by which it sorts. */
  sort?: string;
}
interface View {
  /** The link of the navigation under which it stands. */
  tab: string;
  /** What stands above its list. */
  parts?: (cluster: Cluster, asked: URLSearchParams) => Element[];
  list?: {
    title: string; columns: Column<Listed>[]; sort?: string;
    merge?: (cluster: Cluster, descending: boolean) => Merged;
    /** True if rows may be missing although all servers answer. */
    lacksRows?: (cluster: Cluster) => boolean;
  };
}
