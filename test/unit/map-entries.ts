/**
 * Entries about the map of the cluster as a fuzzer makes them that looks at the map: most of them do something, others come late, or name
 * whom nobody knows.
 */
import fc from 'fast-check';
import {
  encodeBootstrapEntry,
  encodeCommandEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeSettledEntry,
} from '../../node/services/entry.js';
import { createCoordinationMachine } from '../../node/services/machines.js';
import type { ArgumentOf, OperationName } from '../../protocol/operations.js';
import { openEntry } from './entries.js';
import { newcomer } from './map-words.js';
import { envelopeOf } from './replica.js';

const id = fc.constantFrom('n1', 'n2', 'n3', 'n4', 'n5');
const shard = fc.constantFrom('s0', 's1', 's2');
const ids = fc.array(id, { maxLength: 4 });
/** How much older than the map is what a proposal rests on. */
const late = fc.constantFrom(0, 0, 0, 0, 1, 2);

const step = fc.oneof(
  { weight: 1, arbitrary: fc.record({ found: ids, shards: fc.nat(3) }) },
  { weight: 4, arbitrary: fc.record({ join: id, moved: fc.boolean(), other: fc.constantFrom(false, false, true) }) },
  { weight: 4, arbitrary: fc.record({ leave: id }) },
  { weight: 8, arbitrary: fc.record({ place: shard, late, replicas: ids, led: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ settle: shard, late }) },
  { weight: 4, arbitrary: fc.record({ gone: id, late }) },
);

/** Things that happen. */
export const mapSteps = fc.array(step, { maxLength: 120, size: 'max' });

/** Their entries, without time between them. First comes a session, which sends the commands. */
export function mapEntries(steps: readonly (typeof step extends fc.Arbitrary<infer S> ? S : never)[]): Buffer[] {
  const { machine, cluster } = createCoordinationMachine();
  const entries: Buffer[] = [];
  let lane = 0;
  const enter = (entry: Buffer): void => {
    entries.push(entry);
    machine.applyEntry(entry, { index: entries.length, term: 1, time: 0 });
  };
  const command = <N extends OperationName>(name: N, argument: ArgumentOf<N>): void => {
    lane++;
    enter(encodeCommandEntry(envelopeOf('c', 1, lane, name, argument, { confirmed: lane - 1 })));
  };
  enter(openEntry('cli', 10_000));
  for (const one of steps) {
    if ('found' in one) {
      enter(encodeBootstrapEntry('test#1', one.shards, 3, one.found.map(newcomer)));
    } else if ('join' in one) {
      const [name, address, incarnation] = newcomer(one.join);
      command('member.join', [name, one.moved ? 'elsewhere:1' : address, one.other ? 'other data' : incarnation]);
    } else if ('leave' in one) {
      command('member.leave', [one.leave]);
    } else if ('place' in one) {
      const epoch = (cluster.placement(one.place)?.epoch ?? 1) - one.late;
      enter(encodePlaceEntry([[one.place, Math.max(0, epoch), one.replicas, one.led ? (one.replicas[0] ?? '') : '']]));
    } else if ('settle' in one) {
      const epoch = (cluster.placement(one.settle)?.epoch ?? 1) - one.late;
      enter(encodeSettledEntry([[one.settle, Math.max(0, epoch)]]));
    } else {
      const since = (cluster.member(one.gone)?.since ?? 1) - one.late;
      enter(encodeRemovalEntry([[one.gone, Math.max(0, since)]]));
    }
  }
  return entries;
}
