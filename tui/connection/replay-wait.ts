/** Waits until local nodes have applied the log that they found at their start. Until then, commands would time out. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/types.js';
import type { GroupState, NodeState } from '../../protocol/schema/node-state.js';
import { majorityOf } from '../../protocol/schema/primitives/replication.js';
import type { LocalNode, Supervisor } from '../supervisor/types.js';
import { formatList } from '../syntax/names.js';
import { fetchNodeState } from './bootstrap-wait.js';

/** A replay can take any time. The wait ends only if no node applies an entry for this long. */
export const REPLAY_STALL_MS = 10_000;
/** A node that has not connected to a majority after this long is cut off, and cannot finish its replay. */
const CUT_OFF_MS = 2000;
/** Most starts are over sooner, and report no progress. */
const NOTICE_DELAY_MS = 500;
const POLL_INTERVAL_MS = 100;
const PERCENT_STEP = 10;

export interface ReplayWaitOptions {
  /** The node to wait for. Default: the whole cluster, unless a majority of its nodes has caught up. */
  readonly node?: string | undefined;
  readonly signal?: AbortSignal;
  /** Called only if the text has changed. */
  onProgress?(text: string): void;
  readonly clock?: { now(): number; sleep(ms: number): Promise<unknown> };
}

const REAL_CLOCK = { now: () => performance.now(), sleep };

const isAlive = ({ state }: LocalNode) => state === 'running' || state === 'starting';

/** Resolves when the replay has ended or stalled, or when `signal` aborts. Never rejects. */
export async function waitForReplay(
  cluster: Cluster,
  supervisor: Pick<Supervisor, 'nodes'>,
  { node, signal, onProgress, clock = REAL_CLOCK }: ReplayWaitOptions = {},
): Promise<void> {
  const progress = new ReplayProgress();
  const startedAt = clock.now();
  let [advancedAt, applied, shown] = [startedAt, 0, ''];
  let cutOffSince: number | null = null;
  while (!signal?.aborted) {
    const alive = supervisor.nodes.filter(isAlive).map(({ id }) => id);
    const ids = alive.filter((id) => node === undefined || id === node);
    const states = await fetchStates(cluster, ids, node === undefined ? majorityOf(supervisor.nodes.length) : 1);
    if (states === null) return;
    for (const state of states) progress.update(state, alive);
    const pending = progress.listPending(ids);
    if (pending.length === 0) return;
    cutOffSince = pending.every((id) => progress.isCutOff(id)) ? (cutOffSince ?? clock.now()) : null;
    if (cutOffSince !== null && clock.now() - cutOffSince >= CUT_OFF_MS) return;
    if (progress.applied > applied) [advancedAt, applied] = [clock.now(), progress.applied];
    if (clock.now() - advancedAt >= REPLAY_STALL_MS) {
      onProgress?.(`no progress for ${REPLAY_STALL_MS / 1000} s: no longer waiting for ${formatList(pending)}`);
      return;
    }
    const text = `replaying the log of ${formatList(ids)}: ${Math.floor(progress.percent / PERCENT_STEP) * PERCENT_STEP}%`;
    if (text !== shown && clock.now() - startedAt >= NOTICE_DELAY_MS) {
      shown = text;
      onProgress?.(text);
    }
    await clock.sleep(POLL_INTERVAL_MS);
  }
}

type ReplayReport = Pick<NodeState, 'node' | 'groups' | 'members' | 'starting'>;

/** Returns the percentage of a replay for which `waitForReplay` would wait in a cluster of `size` nodes, or null. */
export function measureReplay(reports: readonly ReplayReport[], size: number): number | null {
  if (reports.filter(({ starting }) => starting !== true).length >= majorityOf(size)) return null;
  const progress = new ReplayProgress();
  const ids = reports.map(({ node }) => node);
  for (const report of reports) progress.update(report, ids);
  return progress.listPending(ids).every((id) => progress.isCutOff(id)) ? null : Math.floor(progress.percent);
}

/** Resolves with null as soon as `enough` nodes have caught up, so that an unresponsive node delays no command. */
function fetchStates(cluster: Cluster, ids: readonly string[], enough: number): Promise<NodeState[] | null> {
  return new Promise((resolve) => {
    let caughtUp = 0;
    const requests = ids.map(async (id) => {
      const state = await fetchNodeState(cluster, id);
      if (state !== null && state.starting !== true && ++caughtUp >= enough) resolve(null);
      return state ?? [];
    });
    void Promise.all(requests).then((states) => resolve(states.flat()));
  });
}

interface NodeProgress {
  /** The end of each group's log in the node's first report. Later entries do not extend the wait. */
  readonly ends: ReadonlyMap<string, number>;
  readonly applied: number;
  readonly total: number;
  readonly isDone: boolean;
  /** True if the node's remaining entries need a majority to which it is not connected. */
  readonly isCutOff: boolean;
}

class ReplayProgress {
  readonly #nodes = new Map<string, NodeProgress>();
  #hasSeenStart = false;

  get applied(): number {
    return [...this.#nodes.values()].reduce((sum, { applied }) => sum + applied, 0);
  }

  get percent(): number {
    const total = [...this.#nodes.values()].reduce((sum, node) => sum + node.total, 0);
    return total === 0 ? 0 : (100 * this.applied) / total;
  }

  update({ node, groups, members, starting = false }: ReplayReport, alive: readonly string[]): void {
    this.#hasSeenStart ||= starting;
    const replicas = Object.entries(groups).filter(([, { stopped, installing }]) => !stopped && !installing);
    const ends = this.#nodes.get(node)?.ends ?? new Map(replicas.map(([group, { last }]) => [group, last]));
    const connected = members.flatMap(({ id, connected }) => (connected ? id : []));
    let [applied, total, isCutOff] = [0, 0, true];
    for (const [group, replica] of replicas) {
      const end = Math.min(ends.get(group) ?? 0, canCommit(replica, alive) ? replica.last : replica.commit);
      // A checkpoint covers the entries before `first`.
      const countUpTo = (index: number) => Math.max(0, index - replica.first + 1);
      applied += countUpTo(Math.min(replica.applied, end));
      total += countUpTo(end);
      isCutOff &&= replica.applied >= end || (replica.applied >= replica.commit && !canCommit(replica, connected));
    }
    this.#nodes.set(node, { ends, applied, total, isDone: !starting || applied === total, isCutOff });
  }

  isCutOff(id: string): boolean {
    return this.#nodes.get(id)?.isCutOff === true;
  }

  /** A node that has not responded yet is awaited only while the cluster is known to be starting. */
  listPending(ids: readonly string[]): string[] {
    return ids.filter((id) => !(this.#nodes.get(id)?.isDone ?? !this.#hasSeenStart));
  }
}

/** A replica learns which of its last entries are committed only from a leader, which needs a majority. */
function canCommit({ voters }: GroupState, alive: readonly string[]): boolean {
  return voters.filter((id) => alive.includes(id)).length >= majorityOf(voters.length);
}
