/** What a batch tells programs: one object a step, its keys always there, and a last one with the totals. */
import { redactSecretsDeep } from '../../protocol/secret-text.js';
import { jsonFields } from '../plain/render.js';
import type { Reply } from '../session/reply.js';
import type { Batch } from './batch.js';
import type { BatchTotals, StepResult } from './ended.js';

/** A step: its last reply with `ok` as its expectation has it, and where it stands. */
export function formatStepJson(stepResult: StepResult, { file }: Batch): string {
  const { reply, outcome, step, client, expected, reason, runs, lastRunAttempts } = stepResult;
  const { line, column } = step.location;
  const place = `${file}:${line}:${column}`;
  const stepFields = { step: step.number, client, place, outcome, expected, why: reason, runs, tries: lastRunAttempts };
  return JSON.stringify({ ...toReplyFields(reply, outcome === 'held'), ...redactSecretsDeep(stepFields) });
}

/** The last object: the batch itself as a command, with its totals, or null when nothing was run. */
export function formatSummaryJson(reply: Reply, totals: BatchTotals | null): string {
  const result = totals ?? reply.result;
  const stepKeys = ['step', 'client', 'place', 'outcome', 'expected', 'why', 'runs', 'tries'];
  const stepFields = Object.fromEntries(stepKeys.map((key) => [key, null]));
  return JSON.stringify({
    ...toReplyFields({ ...reply, result }, reply.ok && (totals?.code ?? 0) === 0),
    ...stepFields,
    end: true,
  });
}

/** The result is not redacted: it is data for a program, and the only way for a batch to obtain a secret from `user`. */
function toReplyFields(reply: Reply, ok: boolean): object {
  return { ...jsonFields(reply), command: redactSecretsDeep(reply.command), ok };
}
