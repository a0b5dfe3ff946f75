/**
 * Tests queue settings in the state machine and in the client library: atomic changes, stored rows and earlier
 * releases.
 */
import { expect } from 'chai';
import { keyPrefixOf } from '../../../../../node/engine/tables/checkpoint-view.js';
import { stringKey } from '../../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { validateArgument } from '../../../../../node/engine/validate.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import type { QueueLimits } from '../../../../../node/services/queues/core/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { RemoteQueueAdmin } from '../../../../../protocol/client/queues/queue-admin.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError, type ErrorCode } from '../../../../../protocol/errors.js';
import { OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { SETTING_ENTRIES } from '../../../../../protocol/schema/services/queues/queue-settings.js';
import { type Responder, stubConnection } from '../../../../support/protocol/stub-connection.js';
import {
  createQueueShard,
  PRODUCER,
  servedWaiters,
  WORKER_A,
} from '../../../../support/services/queue-shard-fixture.js';
import { stub } from '../../../../support/stub.js';

const HOUR_MS = 3_600_000;
const SETTINGS_CHANGE = { concurrency: 3, keep_ms: HOUR_MS, rate: 10 };

/**
 * Creates a shard, and a client library handle for its queue `jobs`. The shard rejects operations newer than `version`.
 */
function setUpQueue(limits: Partial<QueueLimits> = {}, version = 4) {
  const jobs = createQueueShard(limits);
  const accepted: OperationName[] = [];
  const call: Responder = (_, name, argument) => {
    const { since, kind } = OPERATIONS[name];
    if (since > version) throw new ConcordError('UNKNOWN_COMMAND');
    accepted.push(name);
    const value = kind === 'read' ? jobs.replica.query(name, argument, 'jobs') : jobs.ask(PRODUCER, name, argument);
    if (typeof value === 'string') throw new ConcordError(value as ErrorCode);
    return stub({ value });
  };
  const queue = new RemoteQueueAdmin(stubConnection(call), () => ({ group: 's0', name: 'jobs' }));
  const configure = (change: object, name = 'jobs') =>
    jobs.ask(PRODUCER, 'queue.configure', [Object.entries(change)] as never, name);
  return { ...jobs, accepted, queue, configure };
}

/** Returns the stored rows of all queue tables as text. */
function queueRows(tables: Tables): string[] {
  return [...tables.rows()]
    .filter(([key]) => key.toString().startsWith('queues.'))
    .map(([key, value]) => `${key.toString()} ${value.toString('hex')}`);
}

const errorCodeOf = (call: Promise<unknown>) => call.catch(({ code }) => code);

describe('queue.settings() in the client library', () => {
  it('changes nothing if one value is invalid', async () => {
    const { queue } = setUpQueue();
    const before = await queue.settings();
    for (const invalid of [{ max_deliver: 256 }, { visibility_ms: 0 }, { rate: 100_001 }, { paused: 1 as never }]) {
      expect(await errorCodeOf(queue.settings({ ...SETTINGS_CHANGE, ...invalid }))).to.equal('INVALID');
      expect(await queue.settings()).to.deep.equal(before);
    }
  });

  it('changes settings of every kind with one command', async () => {
    const { queue, accepted } = setUpQueue();
    expect(await queue.settings(SETTINGS_CHANGE)).to.include({ ...SETTINGS_CHANGE, max_deliver: 5 });
    expect(accepted).to.deep.equal(['queue.configure']);
  });
});

describe('queue.configure', () => {
  it('changes no row if one value is out of bounds or one name is unknown', () => {
    const { configure, tables } = setUpQueue();
    for (const invalid of [
      { max_deliver: 256 },
      { visibility_ms: 0 },
      { rate: 100_001 },
      { paused: 1 },
      { speed: 1 },
    ]) {
      const change = { ...SETTINGS_CHANGE, ...invalid };
      expect(validateArgument(OPERATIONS['queue.configure'].number, encode([Object.entries(change)]))?.code).to.equal(
        'INVALID',
      );
      expect(configure(change)).to.equal('INVALID');
      expect(queueRows(tables)).to.deep.equal([]);
    }
  });

  for (const [name, value] of Object.entries(SETTINGS_CHANGE))
    it(`changes no row if the shard has reached its limit of queues with a ${name} setting`, () => {
      const { configure, tables } = setUpQueue({ queues_max: 1 });
      configure({ [name]: value }, 'other');
      const before = queueRows(tables);
      expect(configure(SETTINGS_CHANGE)).to.equal('QUEUE_LIMIT');
      expect(queueRows(tables)).to.deep.equal(before);
      expect(configure(SETTINGS_CHANGE, 'other')).to.deep.include.members(Object.entries(SETTINGS_CHANGE));
    });

  it('stores the same rows as the operations of release 0.2.0', () => {
    const [current, released] = [setUpQueue(), setUpQueue()];
    current.configure(SETTINGS_CHANGE);
    released.ask(PRODUCER, 'queue.set', [3, null, null, null, null]);
    released.ask(PRODUCER, 'queue.keep', [HOUR_MS]);
    released.ask(PRODUCER, 'queue.rate', [10]);
    expect(queueRows(current.tables)).to.have.length(3);
    expect(queueRows(current.tables)).to.deep.equal(queueRows(released.tables));
    expect(queueRows(current.tables)).to.include(
      `queues.settings\0${stringKey.encode('jobs')} ${encode([3, 5, 30_000, 300_000, false]).toString('hex')}`,
    );
  });

  it('deletes the row of a queue whose settings are the defaults again', () => {
    const { configure, tables } = setUpQueue();
    configure({ paused: true, max_deliver: 1 });
    configure({ paused: false, max_deliver: 5 });
    expect(queueRows(tables)).to.deep.equal([]);
  });

  it('applies all new settings before it delivers messages to waiting workers', () => {
    const { configure, produce, run } = setUpQueue();
    configure({ paused: true });
    produce('a');
    produce('b');
    run(WORKER_A, 'queue.consume', [2, 1000, 0, false]);
    const applied = run(PRODUCER, 'queue.configure', [Object.entries({ paused: false, concurrency: 1 })] as never);
    expect(servedWaiters(applied)).to.deep.equal([[WORKER_A, [[1, 'a', 1, 0]]]]);
  });
});

describe('a stored row of queue settings', () => {
  it('preserves additional named settings that follow the five positional settings', () => {
    const tables = new Tables();
    createShardMachine('s0', tables);
    const row = [3, 5, 30_000, 300_000, false, Object.entries({ a_flag: true, later_ms: 7 })];
    tables.loadRow(Buffer.concat([keyPrefixOf('queues.settings'), stringKey.encode('jobs')]), encode(row));
    expect([...tables.rows()].map(([, value]) => decode(value))).to.deep.equal([row]);
  });
});

describe('queue setting declarations', () => {
  it('require no entry version newer than this release supports, which would make a setting unusable', () => {
    for (const [name, { since }] of SETTING_ENTRIES) expect(since, name).to.be.at.most(NEWEST_ENTRY_VERSION);
  });
});
