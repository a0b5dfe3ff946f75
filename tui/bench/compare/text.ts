/** What a comparison found as tables for people, in 80 columns. */
import { table } from '../../words/table.js';
import type { CompareFigures } from '../figures.js';
import { codesOf, short } from '../figures.js';
import type { Durable } from './servers.js';

const SAFE: Readonly<Record<Durable, string>> = {
  majority: 'on the disks of a majority',
  memory: 'in memory only',
};
/** From this part of a core on, the load process may be what holds a server back. */
const BUSY_LOAD = 0.9;

/** The figures of a comparison, at least one: what was measured, then what each server is, and what must not be overlooked. */
export function comparisonText(figures: readonly CompareFigures[]): string {
  const [{ size, seconds }] = figures as [CompareFigures];
  const clients = Math.max(...figures.map((one) => one.clients));
  const runs = Math.max(...figures.map(({ per_second_of }) => per_second_of.length));
  return [
    `values of ${size} B over ${clients} connections, ${runs === 1 ? 'one run' : `median of ${runs} interleaved runs`} of ${short(seconds)} s`,
    table(figures.map(speedRow)),
    '',
    table([...new Map(figures.map((one) => [one.server, serverRow(one)])).values()]),
    ...figures.flatMap(notesOn),
  ].join('\n');
}

function speedRow(figures: CompareFigures): object {
  return {
    'in flight': figures.in_flight,
    server: figures.server,
    'a second': figures.per_second,
    'p50 ms': short(figures.p50_ms),
    'p99 ms': short(figures.p99_ms),
    'load core': figures.client_core_share,
    others: figures.other_cores,
    errors: figures.errors,
  };
}

function serverRow({ server, version, command, nodes, durable }: CompareFigures): object {
  return { server, version, command, nodes, 'an answered write is': SAFE[durable] };
}

function notesOn({ in_flight, server, errors, error_codes, elections, client_core_share }: CompareFigures): string[] {
  const note = (text: string) => `! ${server}, ${in_flight} in flight: ${text}`;
  return [
    ...(errors > 0 ? [note(`${errors} commands failed: ${codesOf(error_codes)}`)] : []),
    ...(elections > 0 ? [note(`${elections} elections`)] : []),
    ...(client_core_share >= BUSY_LOAD ? [note('the load generator may be the bottleneck')] : []),
  ];
}
