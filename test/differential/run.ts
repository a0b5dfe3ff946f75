/** One run of the differential test. Everything in a run follows from its seed and the declarations. */
import { ENTRIES_VERSION } from '../../node/raft/run.js';
import { RULES_V3 } from '../../node/services/rules.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { type DeclaredOperation, OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { sendBoundaries } from './boundaries.js';
import { Bulk, canGrow, type Excess } from './bulk.js';
import { declaredAs } from './clients.js';
import { Dice } from './dice.js';
import { lowLimits } from './limits.js';
import { ReplicaPair } from './pair.js';
import { type Mix, Workload } from './workload.js';

export const DECLARED: readonly DeclaredOperation[] = Object.keys(OPERATIONS).map((name) =>
  declaredAs(name as OperationName),
);

/** Consecutive seeds focus on these in turn. The workload sends the commands of lanes in every run. */
export const COMMANDS = DECLARED.filter(
  ({ operation, service }) => operation.form === 'command' && service.home !== 'any',
);

const EXCESSES: readonly Excess[] = ['rows', 'bytes', 'items'];
const SHARD = 's0';
const NAMES = ['a', 'b', 'n2', 'default'];
const STEPS = 300;

/** A failed check or an exception, with what is needed to reproduce it. */
export class Finding extends Error {
  override readonly name = 'Finding';
  readonly trace: readonly string[];

  constructor(options: string, cause: Error, trace: readonly string[]) {
    super(`${cause.message} (reproduce: npm run differential -- ${options})`, { cause });
    this.trace = trace;
  }

  /** The last events, the stack of the cause, and the message. */
  get report(): string {
    const stack = ((this.cause as Error).stack ?? '').split('\n').filter((line) => /^\s+at /.test(line));
    return [...this.trace, this.message, ...stack.slice(0, 8)].join('\n');
  }
}

/** The command that a seed sends most. */
export function focusOf(seed: number): DeclaredOperation {
  return COMMANDS[seed % COMMANDS.length] as DeclaredOperation;
}

/** Runs a random sequence. Returns the names of the operations that succeeded. @throws Finding */
export function runSequence(seed: number): Iterable<string> {
  const dice = new Dice(seed);
  const focus = focusOf(seed);
  const pair = new ReplicaPair(groupOf(focus), dice.chance(0.3) ? lowLimits(dice) : {});
  const workload = new Workload(dice, pair, drawMix(dice, focus));
  const switchAt = dice.pick([0, 0, 0, dice.below(STEPS / 2), dice.below(STEPS), STEPS]);
  const restoreAt = dice.chance(0.1) ? dice.below(STEPS) : -1;
  reporting(`--seed ${seed} --mode sequence`, pair, () => {
    pair.version = switchAt === 0 ? ENTRIES_VERSION : RULES_V3;
    if (dice.chance(0.9)) workload.housekeep('found');
    if (dice.chance(0.8)) workload.housekeep('date');
    // Commands that change settings matter only if they come early.
    for (const declared of dice.subset(commandsOf(focus), 0.5)) workload.search(declared, 3);
    pair.restart(true);
    for (let step = 0; step < STEPS; step++) {
      if (step === switchAt) pair.version = ENTRIES_VERSION;
      if (step === restoreAt) pair.restoreBackup();
      workload.step();
    }
    finish(pair);
    pair.compareDigests();
  });
  return workload.succeeded;
}

/** Sends the seed's command with all its boundary values, before and after the switch. @throws Finding */
export function runBoundaries(seed: number): void {
  const declared = focusOf(seed);
  const pair = new ReplicaPair(groupOf(declared), {});
  const workload = new Workload(new Dice(seed), pair, plainMix(declared));
  reporting(`--seed ${seed} --mode boundaries`, pair, () => {
    workload.housekeep('found');
    workload.housekeep('date');
    for (const version of [RULES_V3, ENTRIES_VERSION]) {
      pair.version = version;
      for (let step = 0; step < 10; step++) workload.step();
      sendBoundaries(declared, pair, workload);
    }
  });
}

/**
 * Runs bulk mode. Consecutive seeds repeat each command in turn: first beyond the row limit, then beyond the byte limit,
 * then beyond the item limit. Returns true if the command grew the state. @throws Finding
 */
export function runBulk(seed: number): boolean {
  const dice = new Dice(seed);
  const declared = focusOf(seed);
  const excess = EXCESSES[Math.floor(seed / COMMANDS.length) % EXCESSES.length] as Excess;
  const pair = new ReplicaPair(groupOf(declared), {});
  const operations = DECLARED.filter(({ service }) => service === declared.service);
  const workload = new Workload(dice, pair, plainMix(declared));
  const bulk = new Bulk(dice, pair, workload, excess);
  return reporting(`--seed ${seed} --mode bulk`, pair, () => {
    // Results before the switch may have more rows than declared.
    pair.version = excess === 'rows' ? ENTRIES_VERSION : dice.pick([RULES_V3, ENTRIES_VERSION]);
    workload.housekeep('found');
    workload.housekeep('date');
    const filled = pair.withoutComparing(() => bulk.fill(declared));
    if (filled === undefined) return false;
    bulk.probe(operations, filled);
    for (let step = 0; step < 10; step++) workload.step();
    finish(pair);
    if (excess !== 'bytes') pair.compareDigests();
    return true;
  });
}

function commandsOf({ service }: DeclaredOperation): DeclaredOperation[] {
  return COMMANDS.filter((command) => command.service === service);
}

function groupOf({ service }: DeclaredOperation): string {
  return service.home === 'c' ? COORDINATION_GROUP : SHARD;
}

/** Mostly operations of the service of `focus`, a few of them much more often than the others. */
function drawMix(dice: Dice, focus: DeclaredOperation): Mix {
  const ofGroup = DECLARED.filter(({ service }) => service.home === focus.service.home);
  const ofService = ofGroup.filter(({ service }) => service === focus.service);
  const commands = commandsOf(focus);
  const favorites = [focus, ...dice.subset(commands, 0.3)];
  return {
    operations: [
      ...dice.subset(ofGroup, dice.pick([0, 0.1, 0.5])),
      ...dice.subset(ofService, dice.pick([0.5, 1])),
      // Little else can succeed without the commands that create something.
      ...commands.filter(canGrow),
      ...favorites.flatMap((favorite) => new Array<DeclaredOperation>(dice.pick([2, 4, 8])).fill(favorite)),
    ],
    names: NAMES.slice(0, dice.pick([1, 1, 2, 4])),
    sessions: dice.pick([2, 3, 6]),
    boundary: dice.pick([0, 0.01, 0.05, 0.2]),
    variety: dice.pick([0.05, 0.2, 0.5]),
    fence: dice.pick([0, 0, 0.02, 0.3]),
    contention: dice.pick([0.05, 0.25, 0.5]),
    sessionEnd: dice.pick([0.005, 0.04, 0.12]),
    clockStep: dice.pick([0.05, 0.3, 0.8]),
    restart: dice.pick([0.01, 0.05, 0.2]),
    clockSteps_ms: dice.pick([
      [1, 2, 10],
      [1, 10, 50, 200],
      [1, 100, 1000, 30_000],
      [1, 1000, 600_000, 86_400_000],
    ]),
  };
}

/** Only commands of the service of `focus`, with ordinary arguments and one name. */
function plainMix(focus: DeclaredOperation): Mix {
  return {
    operations: [...commandsOf(focus), ...commandsOf(focus).filter(canGrow)],
    names: ['a'],
    sessions: 2,
    boundary: 0,
    variety: 0.1,
    fence: 0,
    contention: 0.05,
    sessionEnd: 0.03,
    clockStep: 0.3,
    restart: 0,
    clockSteps_ms: [10, 1000],
  };
}

function finish(pair: ReplicaPair): void {
  pair.restart(true);
  pair.compare();
}

function reporting<T>(options: string, pair: ReplicaPair, run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw new Finding(options, error as Error, pair.trace);
  }
}
