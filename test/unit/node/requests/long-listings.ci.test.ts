/** Tests that a listing which examines many names does so in steps, and is never silently incomplete. */
import { expect } from 'chai';
import { PermittedNames } from '../../../../node/engine/listing-scope.js';
import { NameScan } from '../../../../node/engine/name-scan.js';
import { CoherenceService } from '../../../../node/services/cache/coherence-service.js';
import { EXCLUSIVE } from '../../../../node/services/locks/modes.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import { GroupsFixture, RecordingClient } from '../../../support/node/groups-fixture.js';
import { CrowdedGroup } from '../../../support/services/crowded-group.js';
import { responseOf } from '../../../support/services/test-replica.js';
import { stub } from '../../../support/stub.js';

const DEADLINE_MS = 1000;

const numbered = (count: number) => Array.from({ length: count }, (_, i) => `k${String(i).padStart(6, '0')}`);

function addKeys(machine: GroupMachine, names: readonly string[]) {
  const { keys } = (machine.service(CoherenceService) as CoherenceService).arbiter.directory;
  for (const name of names) keys.ensureRow(name);
  return keys;
}

describe('a listing that examines many names', () => {
  let fixture: GroupsFixture;

  beforeEach(() => {
    fixture = new GroupsFixture();
    fixture.makeLeader('n1', 's0');
    addKeys(fixture.replica('n1', 's0').machine, numbered(60_000));
  });

  function list<N extends OperationName>(name: N, argument: ArgumentOf<N>, betweenSteps = () => {}) {
    const client = new RecordingClient();
    const request = { operation: OPERATIONS[name].number, body: encode(argument), name: '', fence: '', group: 's0' };
    const message = stub<MessageOf<'read'>>({ ...request, correlation: 1, deadline_ms: DEADLINE_MS });
    fixture.readHandlerOf('n1').read(client, message);
    let steps = 1;
    for (fixture.runUntilIdle(); fixture.readSteps.length > 0; fixture.runUntilIdle(), steps++) {
      betweenSteps();
      fixture.readSteps.shift()?.();
    }
    expect(client.responses).to.have.length(1);
    const response = client.outcomes[1];
    return { steps, found: Array.isArray(response) ? response.map(([key]) => key) : response };
  }

  function replaceState(machine: GroupMachine): void {
    const replica = fixture.replica('n1', 's0');
    replica.suspend(machine);
    replica.resume(replica.applied);
  }

  it('returns the matches of all steps in one page of line.list', () => {
    const found = numbered(60_000).filter((key) => key.endsWith('4999'));
    expect(list('line.list', ['*4999', '', 10])).to.deep.equal({ steps: 3, found });
  });

  it('returns an empty page of line.keys only at the end, and no key that the user cannot read', () => {
    const listAfter = (after: string) =>
      list('line.keys_scoped', [
        ['*000001', '*59998'],
        ['', after, 10],
      ]);
    expect(['', 'k000001', 'k059998'].map(listAfter)).to.deep.equal([
      { steps: 1, found: ['k000001'] },
      { steps: 3, found: ['k059998'] },
      { steps: 1, found: [] },
    ]);
  });

  it('stops at the deadline of the request', () => {
    const response = list('line.list', ['*x', '', 10], () => fixture.advance(DEADLINE_MS));
    expect(response).to.deep.equal({ steps: 2, found: 'DEADLINE' });
  });

  it('starts again if a snapshot replaces the state', () => {
    const machine = createShardMachine('s0');
    machine.rules.version = fixture.supportedVersion;
    addKeys(machine, ['a4999']);
    expect(list('line.list', ['*4999', '', 10], () => replaceState(machine)).found).to.deep.equal(['a4999']);
  });

  it('returns the matching queues of all steps in order', () => {
    const shard = new CrowdedGroup('s0', 4);
    const session = shard.openSession();
    for (const name of numbered(25_000).reverse())
      shard.run(session, 'queue.produce', [[[Buffer.of(1), 0, 4, '', 0]], 0], name);
    replaceState(shard.machine);
    expect(list('queue.list', ['*4999', '', 10])).to.deep.equal({ steps: 3, found: ['k004999', 'k014999', 'k024999'] });
  });

  it('fails with a fencing token only beyond the keys of an unscaled shard', () => {
    const shard = new CrowdedGroup('s0', 4);
    const listFenced = () => shard.run(shard.openSession(), 'line.list', ['*x', '', 10], '', 'lock:1');
    addKeys(shard.machine, numbered(250_000));
    expect(listFenced()).to.deep.equal([]);
    addKeys(shard.machine, ['x']);
    expect(listFenced()).to.equal('TOO_BIG');
  });

  it("finds each permitted key once, wherever a step ends in the ranges of the user's patterns", () => {
    const keys = addKeys(createShardMachine('s0'), ['a1', 'a2', 'b', 'b1', 'c1', 'c2', 'd1', 'e']);
    for (let keys_max = 1; keys_max <= 8; keys_max++) {
      const scan = new NameScan(
        (from) => keys.scanAfter('', from),
        new PermittedNames(['a*2', 'b', 'c*', 'd?']),
        '',
        '',
      );
      const found: string[] = [];
      do for (const [key] of scan.next(keys_max)) found.push(key);
      while (scan.isPaused);
      expect(found).to.deep.equal(['a2', 'b', 'c1', 'c2', 'd1']);
    }
  });
});

describe('a listing that examines many locks', () => {
  const names = numbered(10_100);
  let group: CrowdedGroup;
  let holder: number;

  before(() => {
    group = new CrowdedGroup('c');
    holder = group.openSession();
    const acquire = (session: number, i: number) =>
      group.run(session, 'lock.acquire', [names.length - i, [[names[i] as string, EXCLUSIVE]], 1000, 0, 0, 0, '']);
    for (const i of names.keys()) acquire(holder, i);
    group.addWaiters(names.length, acquire);
  });

  function readInTwoSteps<N extends OperationName>(name: N, argument: ArgumentOf<N>): unknown[][] {
    const request = [OPERATIONS[name].number, encode(argument), '', 0, 0, 0] as const;
    const first = group.machine.read(...request);
    if (first.form !== 'rejection') return expect.fail('the listing took one step');
    return responseOf(group.machine.read(...request, first.resume)) as unknown[][];
  }

  it('returns the matching locks of all steps in order, of all sessions or of one', () => {
    for (const session of [0, holder])
      expect(readInTwoSteps('lock.list', ['*0099', session, 10]).map(([name]) => name)).to.deep.equal([
        'k000099',
        'k010099',
      ]);
  });

  it('skips each wait once', () => {
    expect(readInTwoSteps('lock.waits', [500, 9990])).to.have.length(110);
  });
});
