/** Tests the admin requests that inject faults: their effects, the list of active faults, and that they are atomic. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createFaultyEnvironment, FAULT_COMMANDS, type FaultInjection } from '../../../../node/faults/injection.js';
import { createRealEnvironment } from '../../../../node/process/startup/real-environment.js';
import { AdminHandler } from '../../../../node/requests/admin.js';
import type { Fault } from '../../../../protocol/schema/node-state.js';
import { RecordingClient } from '../../../support/node/groups-fixture.js';
import { stub } from '../../../support/stub.js';
import { until } from '../../../support/until.js';

const ADDRESS_BY_MEMBER = new Map([
  ['n1', '127.0.0.1:7101'],
  ['n2', '127.0.0.1:7102'],
  ['n3', '127.0.0.1:7103'],
]);
const EMPTY_FAULT_FIELDS = { peer: null, way: null, ms: null, percent: null };

describe('fault injection', () => {
  let data: string;
  let injection: FaultInjection;
  let client: RecordingClient;
  let admin: AdminHandler;
  let notifications: string[];
  let correlation: number;

  beforeEach(() => {
    data = mkdtempSync(join(tmpdir(), 'concord-injection-'));
    injection = createFaultyEnvironment(createRealEnvironment(), {
      id: 'n1',
      data,
      members: ADDRESS_BY_MEMBER,
      buffersUnsyncedWrites: false,
    }).faults;
    client = new RecordingClient();
    notifications = [];
    correlation = 0;
    admin = createAdmin(injection);
  });
  afterEach(() => rmSync(data, { recursive: true }));

  function createAdmin(faults: FaultInjection | null): AdminHandler {
    const unexpectedCall = () => {
      throw new Error('unexpected call in this test');
    };
    return new AdminHandler({
      handleInvitation: () => {},
      handleCertificate: () => {},
      reportQuorum: () => ({ contacts: [], views: [] }),
      readMessages: () => stub(),
      handleBackup: () => {},
      handleAdvance: () => {},
      pruneTokens: () => {},
      compareReplicas: () => {},
      skip: () => {},
      reportException: (_, error) => {
        throw error;
      },
      self: 'n1',
      now: () => 0,
      replica: () => undefined,
      notLeaderError: unexpectedCall,
      loadBatch: unexpectedCall,
      checkpointIndex: unexpectedCall,
      status: unexpectedCall,
      listLogins: unexpectedCall,
      listSessions: unexpectedCall,
      metrics: unexpectedCall,
      describePlacement: unexpectedCall,
      handleCache: unexpectedCall,
      handleFiles: unexpectedCall,
      compactor: { start: unexpectedCall, state: null, readReport: () => null },
      wake: () => {},
      onFaultsChanged: (word) => notifications.push(word),
      ...(faults && { faults }),
    });
  }

  function sendRequest(request: string, argument: unknown = {}): number {
    admin.handle(client, { kind: 'admin', correlation: ++correlation, deadline_ms: 1000, word: request, argument });
    return correlation;
  }

  /** Sends an admin request and returns the active faults that its response lists. */
  function activeFaultsAfter(request: string, argument: unknown = {}): Fault[] {
    const requestId = sendRequest(request, argument);
    return (client.outcomes[requestId] as { faults: Fault[] }).faults;
  }

  function errorOf(request: string, argument: unknown = {}): string {
    const requestId = sendRequest(request, argument);
    const failure = client.failure(requestId);
    expect(failure?.definite).to.equal(true);
    return `${failure?.code}: ${failure?.message}`;
  }

  const partitionFault = (peer: string, way: 'both' | 'out' | 'in') => ({
    ...EMPTY_FAULT_FIELDS,
    fault: 'partition',
    peer,
    way,
  });

  it('rejects every fault request on a node that was started without --faults', () => {
    admin = createAdmin(null);
    for (const word of FAULT_COMMANDS)
      expect(errorOf(word, { peers: ['n2'], way: 'both' })).to.equal('FAULTS_OFF: n1 was started without --faults');
    expect(notifications).to.deep.equal([]);
  });

  it('starts with no active faults', () => {
    expect(activeFaultsAfter('faults')).to.deep.equal([]);
  });

  it('does not inject a healed fault again when a delayed copy of its request arrives', () => {
    const request = { peers: ['n2'], way: 'both', request_id: 'first' };
    const faults = [partitionFault('n2', 'both')];
    expect(activeFaultsAfter('partition', request)).to.deep.equal(faults);
    expect(activeFaultsAfter('partition', request)).to.deep.equal(faults);
    sendRequest('heal');
    expect(activeFaultsAfter('partition', request)).to.deep.equal([]);
    expect(activeFaultsAfter('partition', { ...request, request_id: 'second' })).to.deep.equal(faults);
  });

  it('partitions links in one or both directions, and combines successive partitions', () => {
    expect(activeFaultsAfter('partition', { peers: ['n2'], way: 'out' })).to.deep.equal([partitionFault('n2', 'out')]);
    expect(injection.links.faultsOf('n2')).to.include({ dropsOutgoing: true, dropsIncoming: false });
    expect(activeFaultsAfter('partition', { peers: ['n3'], way: 'in' })).to.deep.equal([
      partitionFault('n2', 'out'),
      partitionFault('n3', 'in'),
    ]);
    expect(injection.links.faultsOf('n3')).to.include({ dropsOutgoing: false, dropsIncoming: true });
    expect(activeFaultsAfter('partition', { peers: ['n2'], way: 'in' })).to.deep.equal([
      partitionFault('n2', 'both'),
      partitionFault('n3', 'in'),
    ]);
    expect(activeFaultsAfter('partition', { peers: null, way: 'both' })).to.deep.equal([
      partitionFault('n2', 'both'),
      partitionFault('n3', 'both'),
    ]);
  });

  it('slows down links and disk syncs, and removes the delay with 0 ms', () => {
    const slow = (peer: string | null, ms: number) => ({ ...EMPTY_FAULT_FIELDS, fault: 'slow', peer, ms });
    expect(activeFaultsAfter('slow', { ms: 200, disk: false, peers: null })).to.deep.equal([
      slow('n2', 200),
      slow('n3', 200),
    ]);
    expect(activeFaultsAfter('slow', { ms: 10, disk: true, peers: null })).to.deep.equal([
      slow('n2', 200),
      slow('n3', 200),
      slow(null, 10),
    ]);
    expect(activeFaultsAfter('slow', { ms: 0, disk: false, peers: ['n2'] })).to.deep.equal([
      slow('n3', 200),
      slow(null, 10),
    ]);
    expect(activeFaultsAfter('slow', { ms: 0, disk: true, peers: null })).to.deep.equal([slow('n3', 200)]);
  });

  it('injects message loss and a full disk', () => {
    const lose = { ...EMPTY_FAULT_FIELDS, fault: 'lose', peer: 'n3', percent: 2.5 };
    expect(activeFaultsAfter('lose', { percent: 2.5, peers: ['n3'] })).to.deep.equal([lose]);
    expect(activeFaultsAfter('fill')).to.deep.equal([lose, { ...EMPTY_FAULT_FIELDS, fault: 'fill' }]);
  });

  it('heals all faults, or only the links to the given members', () => {
    sendRequest('partition', { peers: null, way: 'both' });
    sendRequest('slow', { ms: 5, disk: true, peers: null });
    sendRequest('fill');
    expect(activeFaultsAfter('heal', { peers: ['n2'] }).map(({ fault, peer }) => [fault, peer])).to.deep.equal([
      ['partition', 'n3'],
      ['fill', null],
      ['slow', null],
    ]);
    expect(activeFaultsAfter('heal', { peers: null })).to.deep.equal([]);
    expect(injection.links.faultsOf('n3')).to.include({ dropsOutgoing: false, dropsIncoming: false });
  });

  it('rejects invalid arguments without changing the active faults', () => {
    expect(errorOf('partition', { peers: ['n2', 'n9'], way: 'both' })).to.match(
      /^UNKNOWN_NODE: n9 is not a peer of this node/,
    );
    expect(errorOf('partition', { peers: ['n1'], way: 'both' })).to.match(/^UNKNOWN_NODE: n1/);
    expect(errorOf('partition', { peers: ['n2'], way: 'up' })).to.match(/^INVALID: partition: way: expected both/);
    expect(errorOf('partition', { peers: 'n2', way: 'both' })).to.match(/^INVALID: partition: peers: /);
    expect(errorOf('slow', { ms: -1, disk: false })).to.match(/^INVALID: slow: ms: /);
    expect(errorOf('slow', { ms: 600_001, disk: false })).to.match(/^INVALID: slow: ms must be at most 600000/);
    expect(errorOf('slow', { ms: 1 })).to.match(/^INVALID: slow: disk: /);
    for (const percent of [-1, 101, '10%', Number.NaN])
      expect(errorOf('lose', { percent }), String(percent)).to.match(/^INVALID: lose: percent: /);
    expect(activeFaultsAfter('faults')).to.deep.equal([]);
  });

  it('notifies the node of each successful fault request, but not of a rejected one', () => {
    sendRequest('fill');
    sendRequest('lose', { percent: 200 });
    sendRequest('heal');
    expect(notifications).to.deep.equal(['fill', 'heal']);
  });

  it('flips a bit in a file inside the data directory, and rejects other paths and invalid positions', async () => {
    mkdirSync(join(data, 'log'));
    writeFileSync(join(data, 'log', 'a'), 'abc');
    const requestId = sendRequest('flip', { file: 'log/a', offset: 2, bit: 0 });
    await until('the bit is flipped', () => client.outcomes[requestId] !== undefined);
    expect(client.outcomes[requestId]).to.deep.equal({ file: 'log/a', offset: 2, before: 99, after: 98 });
    expect(readFileSync(join(data, 'log', 'a'), 'utf8')).to.equal('abb');
    for (const file of ['', '/etc/hosts', '../x', 'log/../../x'])
      expect(errorOf('flip', { file, offset: 0, bit: 0 }), file).to.match(
        /^INVALID: flip: file must be a relative path inside/,
      );
    expect(errorOf('flip', { file: 'log/a', offset: 0, bit: 8 })).to.match(/^INVALID: flip: bit must be 0 to 7/);
    const pastEnd = sendRequest('flip', { file: 'log/a', offset: 3, bit: 0 });
    await until('the request is rejected', () => client.failure(pastEnd) !== undefined);
    expect(client.failure(pastEnd)?.message).to.equal('flip: log/a, byte 3: the offset is past the end of the file');
  });
});
