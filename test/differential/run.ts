/** Runs one seed of the differential test. A run is determined by its seed and the operation declarations. */

import { RULES_V3 } from '../../node/engine/rules.js';
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import { decode, encode } from '../../protocol/encoding/codec.js';
import {
  type ArgumentOf,
  type DeclaredOperation,
  OPERATIONS,
  type OperationName,
  type ResultOf,
} from '../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { sendBoundaryValues } from './boundaries.js';
import { BulkLoader, canGrowState, type LimitToExceed } from './bulk.js';
import { declarationOf } from './clients.js';
import { pickLowLimits } from './limits.js';
import { RandomChoices } from './random-choices.js';
import { ReplicaPair } from './replica-pair.js';
import { areRelated, DifferentialWorkload, type WorkloadMix } from './workload.js';

export const ALL_OPERATIONS: readonly DeclaredOperation[] = Object.keys(OPERATIONS).map((name) =>
  declarationOf(name as OperationName),
);

/**
 * The commands that seeds focus on, one per seed in rotation. Lane commands are excluded because every run sends them.
 */
export const FOCUS_COMMANDS = ALL_OPERATIONS.filter(
  ({ operation, service }) => operation.kind === 'command' && service.home !== 'any',
);

const TARGET_LIMITS: readonly LimitToExceed[] = ['rows', 'bytes', 'items'];
const SHARD = 's0';
const RESOURCE_NAMES = ['a', 'b', 'n2', 'default'];
const STEPS_PER_RUN = 300;

/** A failed check or an exception, with the information needed to reproduce it. */
export class DifferentialFailure extends Error {
  override readonly name = 'Finding';
  readonly trace: readonly string[];

  constructor(options: string, cause: Error, trace: readonly string[]) {
    super(`${cause.message} (reproduce: npm run differential -- ${options})`, { cause });
    this.trace = trace;
  }

  /** The most recent events, the error message, and the stack of the cause. */
  get report(): string {
    const stack = ((this.cause as Error).stack ?? '').split('\n').filter((line) => /^\s+at /.test(line));
    return [...this.trace, this.message, ...stack.slice(0, 8)].join('\n');
  }
}

/** Calls `run`. If it throws a `DifferentialFailure`, rethrows the failure with its trace in the message. */
export function withTrace<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw error instanceof DifferentialFailure ? new Error([error.message, ...error.trace].join('\n')) : error;
  }
}

/** Returns the command that a seed's run sends most often. */
export function focusCommandOf(seed: number): DeclaredOperation {
  return FOCUS_COMMANDS[seed % FOCUS_COMMANDS.length] as DeclaredOperation;
}

/** Runs a random sequence. Returns the names of the operations that succeeded. @throws DifferentialFailure */
export function runSequence(seed: number): Iterable<string> {
  const random = new RandomChoices(seed);
  const focus = focusCommandOf(seed);
  const pair = new ReplicaPair(groupOf(focus), random.chance(0.3) ? pickLowLimits(random) : {});
  const workload = new DifferentialWorkload(random, pair, randomMix(random, focus));
  const upgradeStep = random.pick([
    0,
    0,
    0,
    random.below(STEPS_PER_RUN / 2),
    random.below(STEPS_PER_RUN),
    STEPS_PER_RUN,
  ]);
  const restoreStep = random.chance(0.1) ? random.below(STEPS_PER_RUN) : -1;
  withFailureReport(`--seed ${seed} --mode sequence`, pair, () => {
    pair.rulesVersion = upgradeStep === 0 ? NEWEST_ENTRY_VERSION : RULES_V3;
    if (random.chance(0.9)) workload.proposeHousekeeping('found');
    if (random.chance(0.8)) workload.proposeHousekeeping('date');
    if (focus.name === 'queue.retry') retryDeadLetter(workload);
    // Send some commands before the random steps, because a settings change is only exercised if it comes early.
    for (const declared of random.subset(relatedCommands(focus), 0.5)) workload.findAcceptedRequest(declared, 3);
    pair.restartRebuiltReplica(true);
    for (let step = 0; step < STEPS_PER_RUN; step++) {
      if (step === upgradeStep) pair.rulesVersion = NEWEST_ENTRY_VERSION;
      if (step === restoreStep) pair.restoreBackup();
      workload.step();
    }
    restartAndCompare(pair);
    pair.compareDigests();
  });
  return workload.succeededOperations;
}

/** Random steps almost never produce, deliver and reject the same job. */
function retryDeadLetter(workload: DifferentialWorkload): void {
  const session = workload.pickSession();
  const send = <N extends OperationName>(operation: N, argument: ArgumentOf<N>) =>
    workload.clients.send({ declared: declarationOf(operation), session, name: 'a', argument }, true);
  const outcome = send('queue.produce', [[[encode(1), 0, 4, '', 0]], 0]);
  if (outcome?.form !== 'result') return;
  const [[id = 0] = []] = decode(outcome.bytes) as ResultOf<'queue.produce'>;
  send('queue.consume', [1, 0, 0, false]);
  send('queue.reject', [id, 1, 'no']);
  workload.findAcceptedRequest(declarationOf('queue.retry'), 1, () => [id]);
}

/** Sends the seed's command with all its boundary values, under old and current rules. @throws DifferentialFailure */
export function runBoundaries(seed: number): void {
  const declared = focusCommandOf(seed);
  const pair = new ReplicaPair(groupOf(declared), {});
  const workload = new DifferentialWorkload(new RandomChoices(seed), pair, typicalMix(declared));
  withFailureReport(`--seed ${seed} --mode boundaries`, pair, () => {
    pair.rulesVersion = RULES_V3;
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    for (const version of [RULES_V3, NEWEST_ENTRY_VERSION]) {
      pair.rulesVersion = version;
      for (let step = 0; step < 10; step++) workload.step();
      sendBoundaryValues(declared, pair, workload);
    }
  });
}

/**
 * Runs bulk mode. Consecutive seeds cycle through the commands: the first cycle exceeds the row limit, the second the
 * byte limit, and the third the item limit. Returns true if the command grew the state.
 * @throws DifferentialFailure
 */
export function runBulk(seed: number): boolean {
  const random = new RandomChoices(seed);
  const declared = focusCommandOf(seed);
  const targetLimit = TARGET_LIMITS[Math.floor(seed / FOCUS_COMMANDS.length) % TARGET_LIMITS.length] as LimitToExceed;
  const pair = new ReplicaPair(groupOf(declared), {});
  const operations = ALL_OPERATIONS.filter((other) => areRelated(other, declared));
  const workload = new DifferentialWorkload(random, pair, typicalMix(declared));
  const bulk = new BulkLoader(random, pair, workload, targetLimit);
  return withFailureReport(`--seed ${seed} --mode bulk`, pair, () => {
    // Under the old rules, a result can have more rows than declared.
    pair.rulesVersion = targetLimit === 'rows' ? NEWEST_ENTRY_VERSION : random.pick([RULES_V3, NEWEST_ENTRY_VERSION]);
    workload.proposeHousekeeping('found');
    workload.proposeHousekeeping('date');
    const filled = pair.withoutComparing(() => bulk.growState(declared));
    if (filled === undefined) return false;
    bulk.probeListOperations(operations, filled);
    for (let step = 0; step < 10; step++) workload.step();
    restartAndCompare(pair);
    if (targetLimit !== 'bytes') pair.compareDigests();
    return true;
  });
}

function relatedCommands(focus: DeclaredOperation): DeclaredOperation[] {
  return FOCUS_COMMANDS.filter((command) => areRelated(command, focus));
}

function groupOf({ service }: DeclaredOperation): string {
  return service.home === 'c' ? COORDINATION_GROUP : SHARD;
}

/**
 * Generates a random workload mix. Most of its operations belong to the same service as `focus`, and a few have a high
 * weight.
 */
function randomMix(random: RandomChoices, focus: DeclaredOperation): WorkloadMix {
  const groupOperations = ALL_OPERATIONS.filter(({ service }) => service.home === focus.service.home);
  const serviceOperations = groupOperations.filter((other) => areRelated(other, focus));
  const commands = relatedCommands(focus);
  const favorites = [focus, ...random.subset(commands, 0.3)];
  return {
    operations: [
      ...random.subset(groupOperations, random.pick([0, 0.1, 0.5])),
      ...random.subset(serviceOperations, random.pick([0.5, 1])),
      // Always include the commands that create something, because few others can succeed without them.
      ...commands.filter(canGrowState),
      ...favorites.flatMap((favorite) => new Array<DeclaredOperation>(random.pick([2, 4, 8])).fill(favorite)),
    ],
    names: RESOURCE_NAMES.slice(0, random.pick([1, 1, 2, 4])),
    sessionCount: random.pick([2, 3, 6]),
    boundaryChance: random.pick([0, 0.01, 0.05, 0.2]),
    unusualChance: random.pick([0.05, 0.2, 0.5]),
    fenceChance: random.pick([0, 0, 0.02, 0.3]),
    contentionChance: random.pick([0.05, 0.25, 0.5]),
    sessionEndChance: random.pick([0.005, 0.04, 0.12]),
    clockStepChance: random.pick([0.05, 0.3, 0.8]),
    restartChance: random.pick([0.01, 0.05, 0.2]),
    clockSteps_ms: random.pick([
      [1, 2, 10],
      [1, 10, 50, 200],
      [1, 100, 1000, 30_000],
      [1, 1000, 600_000, 86_400_000],
    ]),
  };
}

/**
 * Returns a workload mix with only commands of the same service as `focus`, typical arguments and one resource name.
 */
function typicalMix(focus: DeclaredOperation): WorkloadMix {
  return {
    operations: [...relatedCommands(focus), ...relatedCommands(focus).filter(canGrowState)],
    names: ['a'],
    sessionCount: 2,
    boundaryChance: 0,
    unusualChance: 0.1,
    fenceChance: 0,
    contentionChance: 0.05,
    sessionEndChance: 0.03,
    clockStepChance: 0.3,
    restartChance: 0,
    clockSteps_ms: [10, 1000],
  };
}

function restartAndCompare(pair: ReplicaPair): void {
  pair.restartRebuiltReplica(true);
  pair.compare();
}

export function withFailureReport<T>(options: string, pair: ReplicaPair, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new DifferentialFailure(options, error as Error, pair.trace);
  }
}
