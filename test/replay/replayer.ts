/** Applies the steps of a run to a state machine, and hashes what the state machine returns and stores. */
import { createHash } from 'node:crypto';
import { decodeEntry } from '../../node/engine/log-entries.js';
import type { Outcome } from '../../node/engine/service.js';
import type { MachineLimits } from '../../node/state-machine/create-machines.js';
import type { TableHashes } from '../../node/state-machine/digest.js';
import type { ApplyResult } from '../../node/state-machine/group-machine.js';
import { findOperation, OPERATIONS } from '../../protocol/schema/operations.js';
import { withoutQueueAges } from '../differential/checks.js';
import { TestReplica } from '../differential/replica.js';
import type { Row } from '../differential/row-store.js';
import type { RecordedOperation, Run, RunHashes, Step } from './fixture.js';
import { DEFAULT_LIMITS, type LimitValuesByName, toMachineLimits } from './limits.js';

/** Everything that one step sends to clients and caches. */
export type Responses = Omit<ApplyResult, 'session' | 'lane'>;

type Replica = Pick<TestReplica, 'machine' | 'apply' | 'rows'>;
/** The `TestReplica` of this build or of an earlier release. */
export type ReplicaClass = new (...args: ConstructorParameters<typeof TestReplica>) => Replica;

/** The fixture has a hash for each step, so hashes are short. A changed response goes unnoticed once in 2^32 times. */
const HASH_HEX_LENGTH = 8;
/** Rows are also hashed during a run, because a later step can delete a wrong row. */
const STEPS_PER_TABLE_HASH = 150;

export class Replayer {
  /** The operations that have succeeded, as `successKey` names them. A cached response does not count. */
  readonly successes = new Set<string>();
  readonly #group: string;
  readonly #limits: MachineLimits;
  readonly #Replica: ReplicaClass;
  #replica: Replica;

  constructor({ group, limits }: Run, defaultLimits: LimitValuesByName, Replica: ReplicaClass = TestReplica) {
    this.#group = group;
    this.#limits = toMachineLimits({ ...defaultLimits, ...limits });
    this.#Replica = Replica;
    this.#replica = new Replica(group, this.#limits);
  }

  /** Each entry has its recorded version, so the state machine never switches to rules newer than the recording. */
  apply(step: Step): Responses {
    const none = { outcome: undefined, settled: [], ended: [], notices: [] };
    const { machine } = this.#replica;
    switch (step.kind) {
      case 'restore':
        this.#replica = new this.#Replica(this.#group, this.#limits, step.rows, step.time);
        return none;
      case 'read': {
        const outcome = machine.read(step.operation, step.bytes, step.name, step.time);
        if (outcome.form !== 'result') return { ...none, outcome };
        this.successes.add(successKey(step.operation, machine.rules.version));
        const bytes = withoutQueueAges(findOperation(step.operation)?.name ?? '', outcome.bytes);
        return { ...none, outcome: { ...outcome, bytes } };
      }
      case 'entry': {
        const { bytes, index, term, time, version } = step;
        const entry = decodeEntry(bytes);
        const command = entry !== undefined && 'envelope' in entry ? entry.envelope : undefined;
        const isNew = command !== undefined && machine.cachedResponse(command.session, command.lane) === undefined;
        const applied = this.#replica.apply(bytes, { index, term, time, version });
        if (isNew && isSuccess(command.operation, applied.outcome))
          this.successes.add(successKey(command.operation, machine.rules.version));
        return applied;
      }
    }
  }

  rows(): Row[] {
    return this.#replica.rows();
  }

  /** Uses the digest with which a cluster compares its replicas. It omits error messages, indexes and empty tables. */
  hashTables(): TableHashes {
    const digest = this.#replica.machine.createDigest();
    for (const [key, value] of this.rows()) digest.add(key, value);
    return digest.finish().map(([table, hash]) => [table, hash.slice(0, HASH_HEX_LENGTH)]);
  }
}

/** Replays a run, and returns the hashes that a fixture stores with it. */
export function hashRun(run: Run, replayer = new Replayer(run, DEFAULT_LIMITS)): RunHashes {
  const tables: RunHashes['tables'][number][] = [];
  const responses = run.steps.map((step, i) => {
    const hash = hashResponses(replayer.apply(step));
    const stepCount = i + 1;
    if (stepCount % STEPS_PER_TABLE_HASH === 0 || stepCount === run.steps.length)
      tables.push({ stepCount, hashes: replayer.hashTables() });
    return hash;
  });
  return { responses, tables };
}

/** Replays a run, and returns its `Replayer.successes`. */
export function listSuccesses(run: Run): string[] {
  const replayer = new Replayer(run, DEFAULT_LIMITS);
  for (const step of run.steps) replayer.apply(step);
  return [...replayer.successes];
}

/** Lists each field by name, so that a field that a later build adds to `ApplyResult` does not change the hash. */
export function hashResponses({ outcome, settled, ended, notices }: Responses): string {
  const fields = [
    outcome && withoutMessage(outcome),
    settled.map(({ session, lane, outcome }) => [session, lane, withoutMessage(outcome)]),
    ended,
    notices.map((notice) => [notice.session, 'recall' in notice ? notice.recall : notice.orphan]),
  ];
  return createHash('sha256').update(JSON.stringify(fields)).digest('hex').slice(0, HASH_HEX_LENGTH);
}

/** Describes each operation that is not in `successes` for a rules version in which the operation exists. */
export function findMissingSuccesses(
  operations: readonly RecordedOperation[],
  rulesVersions: readonly number[],
  successes: ReadonlySet<string>,
): string[] {
  return rulesVersions.flatMap((rules) =>
    operations
      .filter(({ number, since }) => since <= rules && !successes.has(successKey(number, rules)))
      .map(({ name }) => `${name} under rules ${rules}`),
  );
}

function successKey(operation: number, rulesVersion: number): string {
  return `${operation} ${rulesVersion}`;
}

/** `lane.void` has no result: it succeeds with the error `VOID`. */
function isSuccess(operation: number, outcome: Outcome | undefined): boolean {
  if (operation !== OPERATIONS['lane.void'].number) return outcome?.form === 'result';
  return outcome?.form === 'rejection' && outcome.code === 'VOID';
}

/** The `bytes` of a batch's result have the codes and details of its failed commands, but not their messages. */
function withoutMessage(outcome: Outcome): unknown {
  switch (outcome.form) {
    case 'result':
      return [outcome.bytes.toString('base64'), outcome.isReserved === true];
    case 'rejection':
      return [outcome.code, outcome.details];
    case 'pending':
      return 'pending';
  }
}
