/** Describes a node's injected faults and its repair of corrupt data, for `health` and the TUI. */
import type { Fault, RepairState } from '../../protocol/schema/node-state.js';
import { formatName } from '../syntax/format-value.js';

/** Returns one phrase for each kind of active fault: `partitioned from n2 n3`, `drops 10% of traffic to n2`. */
export function describeFaults(faults: readonly Fault[]): string[] {
  const peers = new Map<string, string[]>();
  for (const fault of faults) {
    const phrase = faultPhrase(fault);
    const end = fault.client === undefined ? fault.peer : formatName(fault.client);
    peers.set(phrase, [...(peers.get(phrase) ?? []), ...(end === null ? [] : [end])]);
  }
  return [...peers].map(([phrase, ids]) => [phrase, ...ids].join(' '));
}

/** Describes a fault, as in `partitioned from`. The caller appends the IDs of any affected peers. */
function faultPhrase({ fault, peer, way, ms, percent, operation, client }: Fault): string {
  switch (fault) {
    case 'partition':
      if (client !== undefined) return 'partitioned from client';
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
const LEGACY_FAULT_PHRASES = [
  [/cut off from/g, 'partitioned from'],
  [/not heard by/g, 'cannot send to'],
  [/deaf to/g, 'cannot receive from'],
  [/syncs take/g, 'fsync takes'],
  [/slow by (\S+) ms to/g, 'adds $1 ms delay to'],
  [/loses (\S+)% to/g, 'drops $1% of traffic to'],
  [/disk filled up/g, 'disk full'],
] as const;

/** Converts recorded fault text to the current wording, so that a replay does not report it as a new fault. */
export function upgradeFaultText(recorded: string): string {
  return LEGACY_FAULT_PHRASES.reduce((text, [legacy, current]) => text.replace(legacy, current), recorded);
}

/** Returns, for example, `n1 has corrupt data and cannot vote until it has resynced: log missing`. */
export function describeRepair(id: string, repair: RepairState): string {
  const parts = repair.damaged.map(({ part, aside }) =>
    aside === '' ? `${part} missing` : `${part} quarantined as ${aside}`,
  );
  const details = parts.length === 0 ? '' : `: ${parts.join(', ')}`;
  const waitingFor = describeRepairWait(repair);
  return `${id} has corrupt data and cannot vote until it has resynced${details}${waitingFor === '' ? '' : `; ${waitingFor}`}`;
}

/** Describes the nodes that a resync is waiting for, as in `waiting for n2`; '' if there are none. */
export function describeRepairWait({ unheard }: RepairState): string {
  return unheard.length === 0 ? '' : `waiting for ${unheard.join(' ')}`;
}
