/** Describes a node's injected faults and its repair of corrupt data, for health, cards, events and warnings. */
import type { Fault, RepairState } from '../../protocol/node-state.js';

/** What is in force on a node, one phrase for each kind: `partitioned from n2 n3`, `drops 10% of traffic to n2`. */
export function faultWords(faults: readonly Fault[]): string[] {
  const peers = new Map<string, string[]>();
  for (const fault of faults) {
    const phrase = phraseOf(fault);
    peers.set(phrase, [...(peers.get(phrase) ?? []), ...(fault.peer === null ? [] : [fault.peer])]);
  }
  return [...peers].map(([phrase, ids]) => [phrase, ...ids].join(' '));
}

/** Ends where the peers follow, if the fault has any. */
function phraseOf({ fault, peer, way, ms, percent, operation }: Fault): string {
  switch (fault) {
    case 'partition':
      return way === 'both' ? 'partitioned from' : way === 'out' ? 'cannot send to' : 'cannot receive from';
    case 'slow':
      return peer === null ? `fsync takes ${ms} ms` : `adds ${ms} ms delay to`;
    case 'lose':
      return `drops ${percent}% of traffic to`;
    case 'fill':
      return 'disk full';
    case 'throw':
      return `throws in ${operation}`;
  }
}

/** Release 0.2.0 worded faults differently, and its recordings store that text. */
const RELEASED_PHRASES = [
  [/cut off from/g, 'partitioned from'],
  [/not heard by/g, 'cannot send to'],
  [/deaf to/g, 'cannot receive from'],
  [/syncs take/g, 'fsync takes'],
  [/slow by (\S+) ms to/g, 'adds $1 ms delay to'],
  [/loses (\S+)% to/g, 'drops $1% of traffic to'],
  [/disk filled up/g, 'disk full'],
] as const;

/** Converts recorded fault text to the current wording, so that a replay does not report the difference as a new fault. */
export function upgradeFaultText(recorded: string): string {
  return RELEASED_PHRASES.reduce((text, [released, current]) => text.replace(released, current), recorded);
}

/** As in `n1 has corrupt data and cannot vote until it has resynced: log missing; waiting for n2`. */
export function repairText(id: string, repair: RepairState): string {
  const parts = repair.damaged.map(({ part, aside }) =>
    aside === '' ? `${part} missing` : `${part} quarantined as ${aside}`,
  );
  const found = parts.length === 0 ? '' : `: ${parts.join(', ')}`;
  const waits = waitText(repair);
  return `${id} has corrupt data and cannot vote until it has resynced${found}${waits === '' ? '' : `; ${waits}`}`;
}

/** What keeps it from beginning: `waiting for n2`; '' when nothing does. */
export function waitText({ unheard }: RepairState): string {
  return unheard.length === 0 ? '' : `waiting for ${unheard.join(' ')}`;
}
