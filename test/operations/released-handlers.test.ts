/**
 * Tests that this build can apply whatever a release has logged. A state machine rejects an unknown operation and ignores
 * an unknown entry without any report, so a replay without their handlers would silently lose or resurrect data.
 */
import { expect } from 'chai';
import { type ENTRY_KINDS, ENTRY_PAYLOADS, encodeCommandEntry } from '../../node/engine/log-entries.js';
import { createCoordinationMachine, createShardMachine } from '../../node/state-machine/create-machines.js';
import { encode } from '../../protocol/encoding/codec.js';
import { commandEnvelope, responseOf, TestReplica } from '../support/services/test-replica.js';
import { listForms } from './field-forms.js';
import { listReleasedSchemas, readSchema } from './released-schema.js';

type EntryKind = keyof typeof ENTRY_KINDS;

const OPERATION_LINE = /^v\d+ (\S+): (?:command|read) (\d+) in (\w+)/;
const ENTRY_LINE = /^v\d+ entry (\w+): kind (\d+)$/;
const GROUPS_BY_HOME: Readonly<Record<string, readonly string[]>> = { c: ['c'], shard: ['s0'], any: ['c', 's0'] };

function createReplica(group: string, version: number): TestReplica {
  const replica = new TestReplica(group === 'c' ? createCoordinationMachine().machine : createShardMachine(group));
  replica.version = version;
  return replica;
}

/** Sends no argument: only a state machine that has no handler responds with `UNKNOWN_COMMAND` instead of `INVALID`. */
function hasOperation({ machine }: TestReplica, operation: number): boolean {
  return responseOf(machine.read(operation, Buffer.alloc(0))) !== 'UNKNOWN_COMMAND';
}

function createPayload(kind: EntryKind, group: string): Buffer {
  const envelope = commandEnvelope(group, 1, 1, 'lane.confirm', [[]]);
  if (kind === 'command') return envelope;
  if (kind === 'firstCommand') return Buffer.concat([Buffer.alloc(6), envelope]);
  if (kind === 'combinedCommand') return encode([envelope]);
  if (kind === 'chunkReader') return encodeCommandEntry(envelope);
  const [payload] = ENTRY_PAYLOADS[kind === 'deferredDate' ? 'date' : kind] ?? [];
  return payload === undefined ? Buffer.alloc(0) : encode(listForms(payload, kind)[0]?.example);
}

function appliesEntry(replica: TestReplica, kind: EntryKind, number: number): boolean {
  const { machine } = replica;
  const ignoredBefore = machine.ignoredEntries;
  replica.apply(Buffer.concat([Buffer.from([number]), createPayload(kind, machine.group)]));
  return machine.ignoredEntries === ignoredBefore;
}

for (const release of listReleasedSchemas())
  describe(`the log of release ${release}`, () => {
    const { version, lines } = readSchema(release);
    const findLines = (pattern: RegExp) => lines.map((line) => pattern.exec(line)).filter((match) => match !== null);

    it('has a handler for each operation, in each Raft group that serves it', () => {
      const replicas = new Map(['c', 's0'].map((group) => [group, createReplica(group, version)]));
      const operations = findLines(OPERATION_LINE);
      const unhandled = operations.filter(([, , number, home = '']) =>
        GROUPS_BY_HOME[home]?.some((group) => !hasOperation(replicas.get(group) as TestReplica, Number(number))),
      );
      expect(operations.map(([, name]) => name)).to.include('queue.purge');
      expect(unhandled.map(([line]) => line)).to.deep.equal([]);
    });

    it('has a handler for each kind of entry', () => {
      const kinds = findLines(ENTRY_LINE);
      const unhandled = kinds.filter(
        ([, kind, number]) =>
          !['c', 's0'].some((group) => appliesEntry(createReplica(group, version), kind as EntryKind, Number(number))),
      );
      expect(kinds.map(([, kind]) => kind)).to.include('plan');
      expect(unhandled.map(([line]) => line)).to.deep.equal([]);
    });
  });
