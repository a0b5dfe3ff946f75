/**
 * Generates random log entries for the cluster map. Most have an effect; the others are stale or name unknown nodes.
 */
import * as fc from 'fast-check';
import {
  encodeBootstrapEntry,
  encodeCommandEntry,
  encodePlaceEntry,
  encodeRemovalEntry,
  encodeShardsSettledEntry,
} from '../../../node/engine/log-entries.js';
import { createCoordinationMachine } from '../../../node/state-machine/create-machines.js';
import type { ArgumentOf, OperationName } from '../../../protocol/schema/operations.js';
import { testMember } from './cluster-map-fixture.js';
import { openSessionEntry } from './entry-arbitraries.js';
import { commandEnvelope, positionAt, startMachine } from './test-replica.js';

const anyNodeId = fc.constantFrom('n1', 'n2', 'n3', 'n4', 'n5');
const anyShard = fc.constantFrom('s0', 's1', 's2');
const anyNodeIds = fc.array(anyNodeId, { maxLength: 4 });
/** How far a proposal's epoch or index lags behind the current cluster map. */
const anyMapLag = fc.constantFrom(0, 0, 0, 0, 1, 2);

const anyMapStep = fc.oneof(
  { weight: 1, arbitrary: fc.record({ found: anyNodeIds, shards: fc.nat(3) }) },
  {
    weight: 4,
    arbitrary: fc.record({ join: anyNodeId, moved: fc.boolean(), other: fc.constantFrom(false, false, true) }),
  },
  { weight: 4, arbitrary: fc.record({ leave: anyNodeId }) },
  { weight: 8, arbitrary: fc.record({ place: anyShard, late: anyMapLag, replicas: anyNodeIds, led: fc.boolean() }) },
  { weight: 3, arbitrary: fc.record({ settle: anyShard, late: anyMapLag }) },
  { weight: 4, arbitrary: fc.record({ gone: anyNodeId, late: anyMapLag }) },
);

/** Generates sequences of membership and placement changes. */
export const anyMapSteps = fc.array(anyMapStep, { maxLength: 120, size: 'max' });

/** Converts steps to log entries, after an entry that opens the session for the commands. Time does not advance. */
export function mapEntries(steps: readonly (typeof anyMapStep extends fc.Arbitrary<infer S> ? S : never)[]): Buffer[] {
  const { machine, cluster } = createCoordinationMachine();
  startMachine(machine);
  const entries: Buffer[] = [];
  let lane = 0;
  const applyEntry = (entry: Buffer): void => {
    entries.push(entry);
    machine.applyEntry(entry, positionAt(entries.length));
  };
  const command = <N extends OperationName>(name: N, argument: ArgumentOf<N>): void => {
    lane++;
    applyEntry(encodeCommandEntry(commandEnvelope('c', 1, lane, name, argument, { confirmed: lane - 1 })));
  };
  applyEntry(openSessionEntry('cli', 10_000));
  for (const change of steps) {
    if ('found' in change) {
      applyEntry(encodeBootstrapEntry('test#1', change.shards, 3, change.found.map(testMember)));
    } else if ('join' in change) {
      const [name, address, incarnation] = testMember(change.join);
      command('member.join', [name, change.moved ? 'elsewhere:1' : address, change.other ? 'other data' : incarnation]);
    } else if ('leave' in change) {
      command('member.leave', [change.leave]);
    } else if ('place' in change) {
      const epoch = (cluster.placement(change.place)?.epoch ?? 1) - change.late;
      applyEntry(
        encodePlaceEntry([
          [change.place, Math.max(0, epoch), change.replicas, change.led ? (change.replicas[0] ?? '') : ''],
        ]),
      );
    } else if ('settle' in change) {
      const epoch = (cluster.placement(change.settle)?.epoch ?? 1) - change.late;
      applyEntry(encodeShardsSettledEntry([[change.settle, Math.max(0, epoch)]]));
    } else {
      const since = (cluster.member(change.gone)?.since ?? 1) - change.late;
      applyEntry(encodeRemovalEntry([[change.gone, Math.max(0, since)]]));
    }
  }
  return entries;
}
