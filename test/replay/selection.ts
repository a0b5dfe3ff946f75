/** Ranks runs by the code that they execute, using V8's block coverage. */
import type { Profiler } from 'node:inspector';
import { Session } from 'node:inspector/promises';
import type { Run } from './fixture.js';
import { listSuccesses } from './replayer.js';

const MEASURED_SCRIPTS = /\/node\/(services|engine|state-machine)\//;
/** Coverage is sampled at every fourth character, because few blocks are shorter. */
const SAMPLE_DISTANCE = 4;
/** The first success of an operation counts as this many samples of code. */
const SUCCESS_WEIGHT = 400;
/** The cost of starting a run and hashing its final rows, in steps. */
const RUN_COST = 100;

export class RunSelector {
  readonly #session = new Session();
  /** A goal is a sample of code or an operation's success. Each source of goals has a range of goal numbers. */
  readonly #firstGoalBySource = new Map<string, number>();

  /** Must be called before any state machine runs, because V8 counts only the blocks of functions compiled later. */
  async start(): Promise<void> {
    this.#session.connect();
    await this.#session.post('Profiler.enable');
    await this.#session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
  }

  /** Repeatedly picks the run that reaches the most new goals per step, until no run reaches a new goal. */
  async select(runs: readonly Run[]): Promise<Run[]> {
    await this.#session.post('Profiler.takePreciseCoverage');
    let candidates: { run: Run; goals: Uint32Array }[] = [];
    for (const run of runs) candidates.push({ run, goals: await this.#measure(run) });
    const selected: Run[] = [];
    const gainOf = ({ run, goals }: (typeof candidates)[number]) => goals.length / (run.steps.length + RUN_COST);
    while (candidates.length > 0) {
      const best = candidates.reduce((a, b) => (gainOf(b) > gainOf(a) ? b : a));
      const reached = new Set(best.goals);
      selected.push(best.run);
      candidates = candidates
        .map(({ run, goals }) => ({ run, goals: goals.filter((goal) => !reached.has(goal)) }))
        .filter(({ goals }) => goals.length > 0);
    }
    return selected;
  }

  /** Returns the goals that a run reaches. Code counts once for each final rules version, as its results can differ. */
  async #measure(run: Run): Promise<Uint32Array> {
    const goals: number[] = [];
    for (const success of listSuccesses(run))
      for (let i = 0; i < SUCCESS_WEIGHT; i++) goals.push(this.#firstGoalOf(success) + i);
    const rulesVersion = run.steps.findLast((step) => step.kind === 'entry')?.version;
    const { result } = await this.#session.post('Profiler.takePreciseCoverage');
    for (const script of result.filter(({ url }) => MEASURED_SCRIPTS.test(url))) {
      const [first, executed] = [this.#firstGoalOf(`${rulesVersion} ${script.url}`), markExecuted(script)];
      for (let i = 0; i < executed.length; i += SAMPLE_DISTANCE) if (executed[i] === 1) goals.push(first + i);
    }
    return Uint32Array.from(goals);
  }

  #firstGoalOf(source: string): number {
    // No script has 2^18 characters.
    const first = this.#firstGoalBySource.get(source) ?? this.#firstGoalBySource.size << 18;
    this.#firstGoalBySource.set(source, first);
    return first;
  }
}

/** Returns a 1 for each character of the script that was executed. */
function markExecuted({ functions }: Profiler.ScriptCoverage): Uint8Array {
  const ranges = functions.flatMap(({ ranges }) => ranges);
  const executed = new Uint8Array(Math.max(0, ...ranges.map(({ endOffset }) => endOffset)));
  // V8 lists a nested range after the range that contains it, so the innermost count wins.
  for (const { count, startOffset, endOffset } of ranges) executed.fill(Math.min(count, 1), startOffset, endOffset);
  return executed;
}
