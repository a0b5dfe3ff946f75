/**
 * Tests `line.save`, with which a backup replica persists the writes of an unreachable owner, and that owner's later
 * flushes.
 */
import { expect } from 'chai';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { TestReplica } from '../../../../support/services/test-replica.js';

const [OWNER_SESSION, BACKUP_SESSION, OTHER_SESSION] = [1, 2, 3];

describe('cache line that its backup replica persists with `line.save`', () => {
  const record = (text: string, version: number): [Buffer, number, number, []] => [encode(text), version, 0, []];

  /** Creates a shard in which the owner's session holds the key `city` exclusively and has a backup replica. */
  function setUpOwnedLine() {
    const shard = new TestReplica(createShardMachine('s0'));
    const [grant] = shard.execute(OWNER_SESSION, 1, 'line.take', [TAKE_MODE.X, BACKUP_SESSION], { name: 'city' }) as [
      number,
    ];
    const flush = (lane: number, text: string, version: number, keep: number = HELD_LINE_STATE.E) =>
      shard.execute(OWNER_SESSION, lane, 'line.give', [['city', grant, keep, BACKUP_SESSION, record(text, version)]]);
    const save = (lane: number, text: string, version: number, owner = OWNER_SESSION) =>
      shard.execute(BACKUP_SESSION, lane, 'line.save', [owner, [['city', record(text, version)]]]);
    const findLine = () => (shard.query('line.find', [], 'city') as number[]).slice(0, 3);
    return { shard, flush, save, findLine };
  }

  it('leaves ownership with the owner, which may still be alive', () => {
    const { shard, save, findLine } = setUpOwnedLine();
    expect(save(1, 'second', 2)).to.equal(1);
    expect(findLine()).to.deep.equal([2, 2, OWNER_SESSION]);
    expect(shard.execute(OTHER_SESSION, 1, 'line.take', [TAKE_MODE.S, 0], { name: 'city' })).to.equal('PENDING');
  });

  it('applies a newer flush from the owner after ignoring an older flush', () => {
    const { shard, flush, save } = setUpOwnedLine();
    save(1, 'second', 2);
    expect(flush(2, 'first', 1)).to.deep.equal([true]);
    expect(flush(3, 'third', 3, HELD_LINE_STATE.I)).to.deep.equal([true]);
    const [, , [value, version]] = shard.execute(OTHER_SESSION, 1, 'line.take', [TAKE_MODE.S, 0], { name: 'city' }) as [
      0,
      0,
      [Buffer, number],
    ];
    expect([decode(value), version]).to.deep.equal(['third', 3]);
  });

  it('keeps the saved value if the owner relinquishes the cache line with an older version', () => {
    const { shard, flush, save } = setUpOwnedLine();
    save(1, 'second', 2);
    flush(2, 'first', 1, HELD_LINE_STATE.I);
    const [, , [value, version]] = shard.execute(OTHER_SESSION, 1, 'line.take', [TAKE_MODE.S, 0], { name: 'city' }) as [
      0,
      0,
      [Buffer, number],
    ];
    expect([decode(value), version]).to.deep.equal(['second', 2]);
  });

  it('ignores a save that does not come from the backup replica, or that names another owner', () => {
    const { shard, save, findLine } = setUpOwnedLine();
    expect(shard.execute(OTHER_SESSION, 1, 'line.save', [OWNER_SESSION, [['city', record('x', 9)]]])).to.equal(0);
    expect(save(1, 'x', 9, OTHER_SESSION)).to.equal(0);
    expect(findLine()[0]).to.equal(0);
  });
});
