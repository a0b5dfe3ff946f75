/** Tests when a shard can return a key without a log entry. */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';

const [WRITER, CACHE, BACKUP] = [1, 2, 3] as const;
const KEY = { name: 'k' };
const VALUE = encode('v');

describe('line.lookup', () => {
  let shard: TestReplica;

  beforeEach(() => {
    shard = new TestReplica(createShardMachine('s0'));
  });

  const lookUp = ({ grant = 0, time = 0, wall = 1 } = {}) =>
    responseOf(shard.machine.read(OPERATIONS['line.lookup'].number, encode([false, grant]), KEY.name, time, wall));
  const write = (expire_ms: number) => shard.run(WRITER, 1, 'line.write', [VALUE, expire_ms, null], KEY);
  const take = (mode: number) => (shard.execute(CACHE, 1, 'line.take', [mode, BACKUP], KEY) as [number])[0];
  const endSession = (session: number) => shard.apply(encodeSweepEntry(1000, [session]));

  it('returns a shared key until its expiry is due, and its absence only after the deletion', () => {
    write(100);
    take(TAKE_MODE.S);
    expect(lookUp({ time: 99 })).to.deep.equal([VALUE, 1, 1]);
    expect(lookUp({ time: 100 })).to.equal(null);
    shard.advance(100);
    expect(lookUp({ time: 100 })).to.deep.equal([null, 2, 0]);
  });

  it('returns nil for an expiring key while the downtime is unknown', () => {
    write(100);
    expect(lookUp({ wall: 0 })).to.equal(null);
  });

  it('returns nil for an owned or orphaned key, unless the sender has evicted that grant', () => {
    write(0);
    const grant = take(TAKE_MODE.X);
    expect([lookUp(), lookUp({ grant: grant - 1 }), lookUp({ grant })]).to.deep.equal([null, null, [VALUE, 1, 0]]);
    endSession(CACHE);
    expect(lookUp()).to.equal(null);
  });

  it('returns nil for an ephemeral key whose deletion waits for a copy', () => {
    shard.run(WRITER, 1, 'line.bind', [VALUE, 0, null], KEY);
    take(TAKE_MODE.S);
    expect(lookUp()).to.deep.equal([VALUE, 1, 0]);
    endSession(WRITER);
    expect(lookUp()).to.equal(null);
  });

  it('returns nil for a version that the next command renumbers', () => {
    const grant = take(TAKE_MODE.X);
    shard.run(CACHE, 2, 'line.give', [[KEY.name, grant, HELD_LINE_STATE.I, 0, [VALUE, 2 ** 52 + 1, 0, []]]]);
    expect(lookUp()).to.equal(null);
  });
});
