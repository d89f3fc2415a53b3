// The parts of the API's replies that the page reads. GET /v1/openapi.json describes them in full.

export type RunStatus = 'pending' | 'splitting' | 'running' | 'reducing' | 'merging' | 'succeeded' | 'failed' | 'cancelled';
export type PartitionState = 'pending' | 'assigned' | 'running' | 'succeeded' | 'failed' | 'cancelled' | 'reused';

export interface Counts extends Record<PartitionState, number> { total: number }

export interface RunStub {
  id: string; name: string; namespace: string; priority: number; held?: boolean; status: RunStatus; generation: number;
  partitions: Counts; error?: string; submitted: string; started?: string; ended?: string; stuck?: string; expired?: boolean;
  submitter?: string; totals?: UsageTotals; params?: Record<string, string>;
  /** Added by the page, from the job's meta. */
  typed?: Typed;
}

/** What the user gave to `agent run`. The columns map those of the job's rows to the user's names. */
export interface Typed {
  title?: string; command?: string[]; columns?: Record<string, string>; out?: string;
  no_memory?: boolean; cluster?: boolean; detached?: boolean;
}

export interface UsageTotals {
  runs: number; attempts: number; lost_attempts: number; stopped_attempts: number; duration_ms: number; cpu_ms: number; millicore_ms: number;
  memory_mib_ms: number; device_ms: number; peak_memory_bytes: number; stored_bytes: number; preempted_attempts?: number;
}
export interface UsageSum extends UsageTotals { day?: string; namespace?: string; submitter?: string }

export interface Amounts { cores?: number; memory?: string; devices?: Record<string, number>; stored?: string }
export interface Quota { namespace: string; limit: Amounts; guarantee: Amounts; used: Amounts; warnings?: string[] }

export interface Job {
  task: {
    env?: Record<string, string>;
    driver: string; config?: { command?: string; args?: string[]; image?: string; module?: string };
    resources: { cpu: number; cores?: number; memory: string; devices?: { name: string; count: number }[]; unstated?: string[] };
  };
  inputs?: { source: string; mount: string; broadcast?: boolean }[]; outputs?: { path: string }[];
  split?: { glob?: string; sweep?: { name: string; values: string[] }[] } & Partial<Record<'rows' | 'sheet' | 'from', { columns?: string[] }>>;
  parameters?: { name: string; value?: string; default?: string; from?: string }[]; meta?: Record<string, string>;
}

export interface Totals { total: number; status: Partial<Record<RunStatus, number>>; last_day: Partial<Record<RunStatus, number>> }

export interface ErrorGroup {
  message: string; exit_code?: number; partitions: string; count: number; example?: string; cause?: string; example_partition?: number;
  row?: Record<string, string>; inputs?: { partition: number; path: string; more?: number }[];
}

export interface Region { name: string; home?: boolean; partitions: Counts; silent_since?: string; given_up?: boolean; problem?: string; failed_attempts?: number; last_failure?: string }

export interface Summary extends RunStub {
  rate: number; eta_low?: string; eta_high?: string; bytes?: number; waiting?: string[]; slowest?: Partition[]; backups?: number;
  failures?: ErrorGroup[]; warnings?: string[]; trial?: boolean; conflict?: { message?: string; output: string; partitions: [number, number] };
  unreached?: number; copies?: SingleCopies; result_sha?: string; published?: string; published_cid?: string; reduce?: Partition;
  regions?: Region[]; running_totals?: UsageTotals; reads?: string[]; started_by?: { cause: string; replaces?: string }; stages?: string[]; stage_sets?: string[][];
  /** Added by the page. */
  job?: Job;
}

export interface Partition {
  index: number; row?: Record<string, string>; state: PartitionState; attempt: number; failures: number; losses: number; node?: string;
  exit_code?: number; reason?: string; started?: string; ended?: string; cpu_ms?: number; peak_memory_bytes?: number;
  output_digest?: string; made_by?: { run: string; partition: number }; skipped?: boolean; name?: string; skipped_for?: { run: string; partition: number }; file?: { path: string; more?: number };
}

export interface Attempt {
  attempt: number; node: string; node_name?: string; outcome: string; exit_code?: number; reason?: string; stderr?: string;
  started: string; duration_ms: number;
}

export interface Explanation { subject: string; state: string; reasons: { what: string; name?: string; nodes?: number }[] }

export interface Timeline {
  start?: string; end?: string; bucket_ms: number; others: number; earlier?: number; median_ms?: number; slow_ms?: number; slow?: number; lanes: Lane[];
  idle?: { at_ms: number; duration_ms: number }[]; throughput?: number[]; throughput_ms?: number;
}
export interface Lane {
  node: string; name: string; ended: number; failed: number; now: number; busy?: number[];
  tries?: TimelineAttempt[]; slowest?: TimelineAttempt[]; failures?: TimelineAttempt[];
}
export interface TimelineAttempt { partition: number; start_ms: number; duration_ms: number; failed?: boolean; running?: boolean }

export interface Entry { name: string; escaped: string; dir?: boolean; link?: string; files: number; size: number }

export interface Slice { params: Record<string, string>; state: string; reason?: string; run?: string; outdated?: boolean }
export interface Standing {
  namespace: string; name: string; version: number; paused?: boolean; cron?: string; time_zone?: string; next?: string; run?: RunStub;
  skipped?: { due: string; reason: string }[]; reads?: string[]; on_change?: string[]; delayed?: string; undelivered?: string; job?: Job;
  blocked?: string; followers?: string[]; slices?: Slice[]; scheduled_dates?: string[]; not_done?: number; need_repair?: number;
  inputs?: { name: string; source: string }[]; watch?: { looked?: string; next?: string; changed?: string; problem?: string };
}

export interface Node {
  id: string; name: string; region: string; datacenter: string; class?: string; address: string; status: 'ready' | 'down'; eligible: boolean;
  resources: { cpu?: number; memory?: string; disk?: string }; attributes?: Record<string, string>;
  drivers: { name: string; healthy: boolean; reason?: string }[]; drain?: { began: string; deadline?: string; done?: string }; avoided?: string;
  refuses?: string; load?: number; bottleneck?: string; registered: string; transient?: { pool: string; until?: string };
  /** Of its drain. Added by the page. */
  progress?: { running: number; outputs: number; waiting: string[] };
}
export interface NodeWork { cpu: number; memory_bytes: number; runs: { run: RunStub; assigned: number; running: string }[] }

export interface Pool {
  name: string; max: number; desired: number; summary: string; node: { cores: number; memory: string }; nodes: { name: string }[];
  report?: { queued: number; starting: number; failures?: number; paused?: boolean; message?: string };
}

export interface Server { id: string; name?: string; version?: string; address: string; leader: boolean; voter: boolean; alive: boolean; health?: { healthy: boolean; last_contact: string } }
export interface FederatedRegion { name: string; here: boolean; reachable: boolean; round_trip_ms?: number; problem?: string; not_accepted?: string; servers: { name: string; reachable: boolean; leader: boolean }[] }

export interface Problem { title: string; status: number; code: string; detail: string; field?: string; limit?: string; hint?: string }

/** What a view gets. Everything that it starts ends with the signal. */
export interface ViewContext {
  root: HTMLElement;
  /** The parts of the path that the route names. */
  params: Record<string, string>;
  query: URLSearchParams;
  signal: AbortSignal;
}

export type View = (place: ViewContext) => void | Promise<void>;

export interface SingleCopies { outputs: number; code?: string; reason?: string }

export interface Losses { runs: number; uploads: number; named?: { id: string; namespace: string }[] }
export interface CopyReport { lost?: Losses; runs: number; uploads: number; reasons?: SingleCopies[]; repair_rate: number; active: boolean }
