/** Compares the replay of a run with its recorded hashes, and describes the first difference. */
import { decodeEntry } from '../../node/engine/log-entries.js';
import type { Outcome } from '../../node/engine/service.js';
import type { TableHashes } from '../../node/state-machine/digest.js';
import { findOperation } from '../../protocol/schema/operations.js';
import type { Envelope } from '../../protocol/wire/envelope.js';
import { formatBytes, formatValue } from '../differential/checks.js';
import type { RecordedRun, Step } from './fixture.js';
import { hashResponses, type Replayer, type Responses } from './replayer.js';

const LISTED_ROWS_MAX = 5;

/** Replays a run up to its first difference. Returns a description of the difference, or undefined if there is none. */
export function findDifference(run: RecordedRun, replayer: Replayer): string | undefined {
  const { steps, expected } = run;
  const tablesByStepCount = new Map(expected.tables.map(({ stepCount, hashes }) => [stepCount, hashes]));
  let lastEqualStep = 0;
  for (const [i, step] of steps.entries()) {
    const report = (problem: string, ...details: string[]) =>
      [`run "${run.name}", step ${i + 1} of ${steps.length}: ${problem}`, ...details, ...describeLimits(run)].join(
        '\n  ',
      );
    try {
      const responses = replayer.apply(step);
      if (hashResponses(responses) !== expected.responses[i])
        return report('the response differs', describeStep(step), ...describeResponses(responses));
      const hashes = tablesByStepCount.get(i + 1);
      if (hashes === undefined) continue;
      const tables = findDifferentTables(hashes, replayer.hashTables());
      if (tables.length > 0)
        return report(
          `the rows of ${tables.join(', ')} differ; all rows were equal after step ${lastEqualStep}`,
          ...tables.flatMap((table) => describeRows(table, replayer)),
        );
      lastEqualStep = i + 1;
    } catch (error) {
      return report('the state machine threw an exception', describeStep(step), (error as Error).stack ?? `${error}`);
    }
  }
  return undefined;
}

function findDifferentTables(expected: TableHashes, actual: TableHashes): string[] {
  const [a, b] = [new Map(expected), new Map(actual)];
  return [...new Set([...a.keys(), ...b.keys()])].filter((table) => a.get(table) !== b.get(table));
}

function describeLimits({ limits }: RecordedRun): string[] {
  const lowered = Object.entries(limits).map(([name, value]) => `${name} ${value}`);
  return lowered.length === 0 ? [] : [`lowered limits: ${lowered.join(', ')}`];
}

export function describeStep(step: Step): string {
  if (step.kind === 'restore') return `restore of ${step.rows.length} rows`;
  if (step.kind === 'read') return `read at ${step.time} ms: ${describeRequest({ ...step, body: step.bytes })}`;
  const entry = decodeEntry(step.bytes);
  const position = `entry ${step.index} (version ${step.version}) at ${step.time} ms`;
  if (entry === undefined || !('envelope' in entry)) return `${position}: ${formatValue(entry ?? step.bytes)}`;
  const envelopes = [...((entry.kind === 'command' && entry.preceding) || []), entry.envelope];
  const { session, lane, fence } = entry.envelope;
  const requests = envelopes.map(describeRequest).join(', then ');
  return `${position}: ${requests}, command ${session}.${lane}${fence === '' ? '' : `, fence ${formatValue(fence)}`}`;
}

function describeRequest({ operation, name, body }: Pick<Envelope, 'operation' | 'name' | 'body'>): string {
  return `${findOperation(operation)?.name ?? `operation ${operation}`} ${formatValue(name)} ${formatBytes(body)}`;
}

export function describeResponses({ outcome, settled, ended, notices }: Responses): string[] {
  return [
    `actual response: ${outcome === undefined ? 'none' : describeOutcome(outcome)}`,
    ...settled.map(({ session, lane, outcome }) => `settles command ${session}.${lane}: ${describeOutcome(outcome)}`),
    ...(ended.length > 0 ? [`ends sessions: ${formatValue(ended)}`] : []),
    ...(notices.length > 0 ? [`notifies caches: ${formatValue(notices)}`] : []),
  ];
}

function describeOutcome(outcome: Outcome): string {
  if (outcome.form === 'rejection') return `${outcome.code} ${formatValue(outcome.details)} (${outcome.message})`;
  return outcome.form === 'result' ? formatBytes(outcome.bytes) : outcome.form;
}

function describeRows(table: string, replayer: Replayer): string[] {
  const prefix = `${table}\0`;
  const rows = replayer.rows().filter(([key]) => key.toString('utf8', 0, prefix.length) === prefix);
  return [
    `actual rows of ${table}: ${rows.length}`,
    ...rows
      .slice(0, LISTED_ROWS_MAX)
      .map(([key, value]) => `  ${JSON.stringify(key.toString('latin1', prefix.length))} = ${formatBytes(value)}`),
  ];
}
