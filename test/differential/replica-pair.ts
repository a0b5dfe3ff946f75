/**
 * Two replicas of one Raft group that get the same entries. One only replays them; the other is repeatedly rebuilt from
 * its stored rows.
 */

import { isDeepStrictEqual } from 'node:util';
import { RULES_V3, RULES_V6 } from '../../node/engine/rules.js';
import type { LogPosition, Outcome } from '../../node/engine/service.js';
import { createRowTransform, initialRows } from '../../node/process/startup/new-cluster.js';
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import type { MachineLimits } from '../../node/state-machine/create-machines.js';
import type { ApplyResult, GroupMachine } from '../../node/state-machine/group-machine.js';
import { RESTORE_COUNTER_OFFSET } from '../../protocol/backup/counter-level.js';
import type { DeclaredOperation } from '../../protocol/schema/operations.js';
import { QueueInvariantChecker } from '../support/services/queue-invariants.js';
import { findExcessWork } from '../support/services/work-check.js';
import {
  checkEqual,
  checkReadsEqual,
  checkRowsEqual,
  derivedStateOf,
  formatOutcome,
  formatValue,
  listAllJobs,
} from './checks.js';
import { TestReplica } from './replica.js';
import type { Row } from './row-store.js';

/** The row format version that the previous release can read. */
const PREVIOUS_ROWS_VERSION = 4;
const TRACE_LINES = 25;

/** Receives every input of a `ReplicaPair`'s state machines. */
export interface InputObserver {
  onEntry(entry: Buffer, position: LogPosition): void;
  onRead(operation: number, name: string, body: Buffer, time: number): void;
  /** The state was replaced by `rows`, as of the cluster time `time`. */
  onRestore(rows: readonly Row[], time: number): void;
}

export class ReplicaPair {
  /** If set, each new pair gets an observer. The recorder of the golden replay captures whole tests this way. */
  static createObserver: ((group: string, limits: MachineLimits) => InputObserver) | undefined;
  readonly group: string;
  /** The log position of the last entry. The workload advances `time` and `version`. */
  index = 0;
  term = 1;
  time = 0;
  rulesVersion = NEWEST_ENTRY_VERSION;
  readonly #limits: MachineLimits;
  readonly #observer: InputObserver | undefined;
  /** Reads only the replaying replica, so that the other one still has to load the rows that an entry needs. */
  readonly #queueChecker = new QueueInvariantChecker();
  #replayedReplica: TestReplica;
  /** The replica that restarts from its stored rows. Undefined during `withoutComparing`. */
  #rebuiltReplica: TestReplica | undefined;
  /** The most recent trace lines, as functions, so that they are formatted only if a check fails. */
  readonly #trace: (() => string)[] = [];

  constructor(group: string, limits: MachineLimits) {
    this.group = group;
    this.#limits = limits;
    this.#observer = ReplicaPair.createObserver?.(group, limits);
    this.#replayedReplica = new TestReplica(group, limits);
    this.#rebuiltReplica = new TestReplica(group, limits);
  }

  /** The state machine of the replica that only replays. The workload can read it, as a leader or a client would. */
  get machine(): GroupMachine {
    return this.#replayedReplica.machine;
  }

  get trace(): string[] {
    return this.#trace.slice(-TRACE_LINES).map((line) => line());
  }

  /** Total size of the state machine's rows, in bytes. */
  get bytes(): number {
    return this.#replayedReplica.rows().reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  }

  /** The names of the tables that have rows. */
  get tableNames(): string[] {
    return [...new Set(this.#replayedReplica.rows().map(([key]) => key.toString('utf8', 0, key.indexOf(0))))];
  }

  apply(entry: Buffer, describe: () => string): ApplyResult {
    const position = { index: ++this.index, term: this.term, time: this.time, version: this.rulesVersion };
    let applied: ApplyResult | undefined;
    this.#recordEvent(
      () => `${position.index} t=${position.time} v${position.version} ${describe()} -> ${formatApplied(applied)}`,
    );
    this.#observer?.onEntry(entry, position);
    applied = this.#replayedReplica.apply(entry, position);
    const excess = findExcessWork(this.machine, entry, applied);
    if (excess !== undefined) throw new Error(excess);
    this.#queueChecker.onApplied(this.machine);
    if (this.#rebuiltReplica === undefined) return applied;
    checkEqual('a response', applied, this.#rebuiltReplica.apply(entry, position), formatApplied);
    if (this.machine.rules.version >= RULES_V6)
      checkEqual('the work of an entry', this.machine.work.spent, this.#rebuiltReplica.machine.work.spent);
    return applied;
  }

  read(
    { name: operationName, operation }: DeclaredOperation,
    name: string,
    body: Buffer,
    describe: () => string,
  ): Outcome {
    this.#recordEvent(() => `read ${describe()}`);
    this.#observer?.onRead(operation.number, name, body, this.time);
    const readerOf = (machine: GroupMachine) => (argument: Buffer) => {
      let outcome = machine.read(operation.number, argument, name, this.time);
      // A read can wait for a log entry, which does not come here, until its time limit.
      for (let time = this.time; outcome.form === 'rejection' && outcome.code === 'RETRY' && outcome.resume;) {
        time += 1000;
        outcome = machine.read(operation.number, argument, name, time, 0, 0, outcome.resume);
      }
      return outcome;
    };
    const outcome = readerOf(this.machine)(body);
    if (this.#rebuiltReplica === undefined) return outcome;
    const readRebuilt = readerOf(this.#rebuiltReplica.machine);
    const rebuiltOutcome = readRebuilt(body);
    if (operationName === 'queue.jobs' && outcome.form === 'result' && !isDeepStrictEqual(outcome, rebuiltOutcome))
      checkEqual(operationName, listAllJobs(readerOf(this.machine), body), listAllJobs(readRebuilt, body));
    else checkReadsEqual(operationName, outcome, rebuiltOutcome);
    return outcome;
  }

  /** Writes one slice of a checkpoint, so that later entries change rows while the checkpoint is in progress. */
  writeCheckpointSlice(bytes: number): void {
    if (this.#rebuiltReplica?.writeCheckpointSlice(bytes)) this.#recordEvent(() => 'checkpoint committed');
  }

  evictBodies(): void {
    this.#recordEvent(() => 'bodies evicted');
    this.#rebuiltReplica?.evictBodies();
  }

  /** Restarts the rebuilt replica. If `isCheckpointed`, it writes a checkpoint first and has no entries to replay. */
  restartRebuiltReplica(isCheckpointed: boolean): void {
    this.#recordEvent(() => (isCheckpointed ? 'checkpoint and restart' : 'crash and restart'));
    if (isCheckpointed) this.#rebuiltReplica?.checkpoint();
    this.#rebuiltReplica?.restart();
  }

  /** Checks the queues now. `apply` checks a large state only after some entries. */
  checkInvariants(): void {
    this.#queueChecker.check(this.machine);
  }

  compare(): void {
    if (this.#rebuiltReplica === undefined) return;
    const { machine } = this.#rebuiltReplica;
    checkRowsEqual(this.#replayedReplica.rows(), this.#rebuiltReplica.rows());
    checkEqual('derived state', derivedStateOf(this.machine), derivedStateOf(machine));
    if (machine.rules.version <= RULES_V3 && machine.rowsVersion > PREVIOUS_ROWS_VERSION)
      throw new Error(`rows of version ${machine.rowsVersion} were written before the rules version was upgraded`);
  }

  /**
   * Checks that both replicas have the same digest although their stores have different histories. Otherwise a cluster
   * would rebuild a healthy replica.
   */
  compareDigests(): void {
    checkEqual('digests', this.#replayedReplica.digest(), this.#rebuiltReplica?.digest());
  }

  /** Runs `fill` on the replaying replica only, which is faster, and then builds the other replica from its rows. */
  withoutComparing<T>(fill: () => T): T {
    this.#rebuiltReplica = undefined;
    const result = fill();
    this.#recordEvent(() => 'rebuilt from logical rows');
    this.#rebuiltReplica = new TestReplica(this.group, this.#limits, this.#replayedReplica.rows(), this.machine.time);
    return result;
  }

  /** Returns an independent pair that has the rows which `isKept` accepts, and by default has the default limits. */
  copy(isKept = (_key: Buffer) => true, limits: MachineLimits = {}): ReplicaPair {
    return this.withRows(
      this.rows().filter(([key]) => isKept(key)),
      limits,
    );
  }

  rows(): Row[] {
    return this.#replayedReplica.rows();
  }

  /** Returns an independent pair that has other rows, and continues at the log position of this pair. */
  withRows(rows: readonly Row[], limits: MachineLimits = {}): ReplicaPair {
    const copy = new ReplicaPair(this.group, limits);
    [copy.index, copy.time, copy.rulesVersion] = [this.index, this.time, this.rulesVersion];
    copy.#replayedReplica = new TestReplica(this.group, limits, rows, this.machine.time);
    copy.#rebuiltReplica = new TestReplica(this.group, limits, rows, this.machine.time);
    return copy;
  }

  /**
   * Replaces both replicas with those of a new cluster that is restored from a backup of the current state.
   * `writesRow` selects the initial rows, for a restore by an earlier release.
   */
  restoreBackup(writesRow: (row: Row) => boolean = () => true): void {
    this.#recordEvent(() => 'backup restored');
    this.index += RESTORE_COUNTER_OFFSET;
    const cluster = { cluster: 'restored', node: 'n1', address: 'host:1', incarnation: 'a', lowestToken: this.index };
    const change = createRowTransform(cluster, this.index);
    const rows: Row[] = [...initialRows(this.group, cluster)].filter(writesRow);
    for (const [key, value] of this.#replayedReplica.rows()) {
      const row = change(key, value);
      if (row !== null) rows.push(row);
    }
    const { time } = this.machine;
    this.#observer?.onRestore(rows, time);
    this.#replayedReplica = new TestReplica(this.group, this.#limits, rows, time);
    this.#rebuiltReplica = new TestReplica(this.group, this.#limits, rows, time);
  }

  #recordEvent(line: () => string): void {
    if (this.#trace.push(line) > 4 * TRACE_LINES) this.#trace.splice(0, 3 * TRACE_LINES);
  }
}

function formatApplied(applied: ApplyResult | undefined): string {
  if (applied === undefined) return 'exception';
  const { outcome, settled, ended, notices } = applied;
  return [
    formatOutcome(outcome),
    ...settled
      .slice(0, 4)
      .map((completion) => `settles ${completion.session}.${completion.lane}: ${formatOutcome(completion.outcome)}`),
    ended.length > 0 ? `ends ${formatValue(ended)}` : '',
    notices.length > 0 ? `notifies ${formatValue(notices)}` : '',
  ]
    .filter((part) => part !== '')
    .join('; ');
}
