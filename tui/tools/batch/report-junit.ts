/** The JUnit report of a batch: one test case per step and per app. */
import { type Batch, flattenSteps, type LeafStep } from './batch.js';
import type { JunitCase } from './junit.js';
import { describeFailedStep, formatFailure } from './report-text.js';
import type { AppReport, StepResult } from './step-result.js';

const PLAIN_STYLE = { colour: false, usesGlyphs: false, columns: Number.POSITIVE_INFINITY };

/** Collects the test cases of a batch. It keeps no replies, which can be large. */
export class StepCases {
  readonly #batch: Batch;
  readonly #verdictByStep = new Map<string, Omit<JunitCase, 'name'>>();

  constructor(batch: Batch) {
    this.#batch = batch;
  }

  add(result: StepResult): void {
    const { client, step, outcome, ms } = result;
    const verdict = {
      held: () => ({ outcome: 'passed' }) as const,
      stopped: () => ({ outcome: 'error', message: 'the batch was stopped during this step' }) as const,
      missed: () => {
        const text = formatFailure(result, this.#batch, PLAIN_STYLE).join('\n');
        return { outcome: 'failure', message: describeFailedStep(result), text } as const;
      },
    }[outcome]();
    this.#verdictByStep.set(`${client} ${step.number}`, { ...verdict, ms });
  }

  /** Returns the cases in the order of the file. A step without a result is skipped. */
  list(): JunitCase[] {
    const { name: batchName, clients } = this.#batch;
    return clients.flatMap((client) => {
      const steps = flattenSteps([...client.steps, ...client.finally]);
      const stepsByTitle = Map.groupBy(steps, titleOf);
      return steps.map((step): JunitCase => {
        const title = titleOf(step);
        return {
          // CI services merge the cases that have the same name, which could hide a failure.
          name: stepsByTitle.get(title)?.length === 1 ? title : `${title} (step ${step.number})`,
          classname: clients.length === 1 ? batchName : `${batchName}.${client.name}`,
          ...(this.#verdictByStep.get(`${client.name} ${step.number}`) ?? { outcome: 'skipped', message: 'not run' }),
        };
      });
    });
  }
}

export function toAppCase({ name, problem, lines }: AppReport): JunitCase {
  const fields = { name: `app ${name}`, text: lines.join('\n') };
  return problem === null ? { ...fields, outcome: 'passed' } : { ...fields, outcome: 'failure', message: problem };
}

function titleOf(step: LeafStep): string {
  if (step.title !== undefined) return step.title;
  switch (step.kind) {
    case 'run':
      return step.command.source;
    case 'barrier':
      return `barrier ${step.name}`;
    case 'sleep':
      return `sleep ${step.ms}ms`;
    case 'vanish':
      return `vanish ${step.client}`;
  }
}
