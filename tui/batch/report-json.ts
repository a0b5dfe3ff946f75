/** What a batch tells programs: one object a step, its keys always there, and a last one with the totals. */
import { redactSecretsDeep } from '../../protocol/secret-text.js';
import { jsonFields } from '../plain/render.js';
import type { Reply } from '../session/reply.js';
import type { Batch } from './batch.js';
import type { Ended, Totals } from './ended.js';

/** A step: its last reply with `ok` as its expectation has it, and where it stands. */
export function stepJson(ended: Ended, { file }: Batch): string {
  const { reply, outcome, step, client, expected, why, runs, tries } = ended;
  const { line, column } = step.place;
  const place = `${file}:${line}:${column}`;
  const facts = { step: step.number, client, place, outcome, expected, why, runs, tries };
  return JSON.stringify({ ...keys(reply, outcome === 'held'), ...redactSecretsDeep(facts) });
}

/** The last object: the batch itself as a command, with its totals, or null when nothing was run. */
export function endJson(reply: Reply, totals: Totals | null): string {
  const result = totals ?? reply.result;
  const stepKeys = ['step', 'client', 'place', 'outcome', 'expected', 'why', 'runs', 'tries'];
  const facts = Object.fromEntries(stepKeys.map((key) => [key, null]));
  return JSON.stringify({ ...keys({ ...reply, result }, reply.ok && (totals?.code ?? 0) === 0), ...facts, end: true });
}

/** The result is not redacted: it is data for a program, and the only way for a batch to obtain a secret from `user`. */
function keys(reply: Reply, ok: boolean): object {
  return { ...jsonFields(reply), command: redactSecretsDeep(reply.command), ok };
}
