/** Presents `run --step`: the lines of its report, and its pause in a shell. */
import { addAbortListener } from 'node:events';
import { createInterface } from 'node:readline';
import { redactSecrets } from '../../protocol/secrets/secret-text.js';
import { standardError, standardOutput } from '../line-mode/standard-streams.js';
import { escapeHidden } from '../syntax/format-value.js';
import type { Batch } from '../tools/batch/batch.js';
import { formatStep, type ReportStyle } from '../tools/batch/report-text.js';
import type { StepResult } from '../tools/batch/step-result.js';
import { hasNamedSteps, type StepPause } from '../tools/batch/stepper.js';
import { describeReply } from '../tools/drill/step-text.js';

/** Each pause reads one line of standard input. After the end of the input, the steps run without waiting. */
export function createEnterPause(): { readonly pause: StepPause } & Disposable {
  // Without raw mode, Ctrl-C remains a signal.
  const reader = createInterface({ input: process.stdin, terminal: false });
  const lines = reader[Symbol.asyncIterator]();
  const pause: StepPause = async (label, signal) => {
    await standardOutput().flush();
    await standardError().writeLine(`next: ${escapeHidden(redactSecrets(label))} (press Enter)`);
    const stopped = Promise.withResolvers<void>();
    using _listener = addAbortListener(signal, () => stopped.resolve());
    await Promise.race([lines.next(), stopped.promise]);
  };
  return { pause, [Symbol.dispose]: () => reader.close() };
}

/**
 * Omits the step's name, which the pause has shown, and its duration. Returns '' for a barrier or an unnamed check that
 * has passed, which would scroll the named step off a small screen.
 */
export function formatSteppedResult(result: StepResult, batch: Batch, style: ReportStyle): string {
  const { title, ...step } = result.step;
  const { outcome, reply } = result;
  const isCheck = step.kind === 'run' && step.expect !== null && reply.parsed?.effect === 'reads';
  const isHidden = step.kind === 'barrier' || (isCheck && title === undefined && hasNamedSteps(batch));
  if (outcome === 'held' && isHidden) return '';
  return formatStep({ ...result, step }, batch, { ...style, omitsDuration: true }, describeReply(reply));
}
