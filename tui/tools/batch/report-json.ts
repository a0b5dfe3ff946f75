/** The JSON report of a batch: one object per step, always with the same keys, and a final one with the totals. */
import { redactSecretsDeep } from '../../../protocol/secrets/secret-text.js';
import { jsonFields } from '../../commands/runtime/render.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { formatJson } from '../../syntax/format-value.js';
import type { Batch } from './batch.js';
import type { BatchTotals, StepResult } from './step-result.js';

/** Formats a step's last reply and source location. `ok` is true if the step met its expectation. */
export function formatStepJson(stepResult: StepResult, { file }: Batch): string {
  const { reply, outcome, step, client, expected, reason, runs, lastRunAttempts } = stepResult;
  const { line, column } = step.location;
  const place = `${file}:${line}:${column}`;
  const stepFields = {
    step: step.number,
    name: step.title ?? null,
    client,
    place,
    outcome,
    expected,
    why: reason,
    runs,
    tries: lastRunAttempts,
  };
  return formatJson({ ...toReplyFields(reply, outcome === 'held'), ...redactSecretsDeep(stepFields) });
}

/** Formats the final object, which presents the batch as one command. `totals` is null if nothing ran. */
export function formatSummaryJson(reply: Reply, totals: BatchTotals | null): string {
  const result = totals ?? reply.result;
  const stepKeys = ['step', 'name', 'client', 'place', 'outcome', 'expected', 'why', 'runs', 'tries'];
  const stepFields = Object.fromEntries(stepKeys.map((key) => [key, null]));
  return formatJson({
    ...toReplyFields({ ...reply, result }, reply.ok && (totals?.code ?? 0) === 0),
    ...stepFields,
    end: true,
  });
}

/** The result is not redacted: it is data for a program, and the only way for a batch to get a secret from `user`. */
function toReplyFields(reply: Reply, ok: boolean): object {
  return { ...jsonFields(reply), command: redactSecretsDeep(reply.command), ok };
}
