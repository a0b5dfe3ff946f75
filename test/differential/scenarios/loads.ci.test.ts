/** Random arguments rarely name a current load lease, so these tests drive leases on a replica that keeps restarting. */
import { expect } from 'chai';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { OPERATIONS, type ResultOf } from '../../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../../protocol/schema/services/cache.js';
import { RestartingGroup } from '../restarting-group.js';

const TTL_MS = 1000;
const WAITERS = 40;

describe('a load lease', () => {
  let shard: RestartingGroup;
  let loader: number;
  let other: number;
  let lease: number;
  const request = (session: number) => shard.run(session, 'line.lease', [TTL_MS], 'k') as ResultOf<'line.lease'>;
  const fill = (session = loader) => shard.run(session, 'line.fill', [lease, encode(1), 0], 'k');
  const remove = () => shard.run(other, 'line.write', [null, 0, null], 'k');
  const verdicts = () => {
    shard.pass(0);
    return shard.responses.map(([, response]) => (Array.isArray(response) ? response[0] : response));
  };

  beforeEach(() => {
    shard = new RestartingGroup('s0', 10, 4);
    [loader, other] = [shard.openSession(), shard.openSession()];
    [, lease] = request(loader);
  });
  afterEach(() => shard.compare());

  it('cannot be used by another session', () => {
    expect([fill(other), shard.run(other, 'line.abandon', [lease, false], 'k'), fill()]).to.eql([[0], false, [1]]);
  });

  it('ends if a deletion precedes the fill in the wait queue of the key', () => {
    const sharer = shard.openSession();
    shard.run(sharer, 'line.take', [TAKE_MODE.S, 0], 'k');
    expect([remove(), fill()]).to.eql(['PENDING', 'PENDING']);
    shard.endSessions([sharer]);
    expect(verdicts()).to.eql([0, 0]);
  });

  it('goes to one of the requests that have waited for an owner', () => {
    remove();
    shard.run(other, 'line.take', [TAKE_MODE.X, 0], 'k');
    shard.addWaiters(2, request, 1);
    shard.endSessions([other]);
    expect(verdicts()).to.eql(['granted', 'retry']);
  });

  it('is not passed on if a cache has become the owner', () => {
    const sharer = shard.openSession();
    shard.run(sharer, 'line.take', [TAKE_MODE.S, 0], 'k');
    shard.addWaiters(1, request);
    remove();
    shard.run(other, 'line.take', [TAKE_MODE.E, 0], 'k');
    shard.endSessions([sharer]);
    expect(verdicts().at(-1)).to.equal('retry');
  });

  it('is reported with its age and its waiters', () => {
    shard.addWaiters(2, request, 1);
    const outcome = shard.machine.read(
      OPERATIONS['line.inspect'].number,
      encode([['k']]),
      '',
      shard.machine.time + 300,
    );
    expect(outcome.form === 'result' && decode(outcome.bytes)).to.eql([[false, loader, 300, 2]]);
  });

  it('passes to one waiter at its time limit', () => {
    shard.addWaiters(2, request, 1);
    shard.pass(TTL_MS - 1);
    expect(verdicts()).to.eql([]);
    shard.pass(1);
    expect([verdicts(), fill()]).to.eql([['granted'], [0]]);
  });

  it('is not passed to a waiter whose permission is being revoked', () => {
    shard.revokePermissions(shard.addWaiters(WAITERS, request));
    remove();
    expect(verdicts()).to.eql(Array(WAITERS).fill('FORBIDDEN'));
  });

  const requestOnce = (session: number, waits = true) => shard.run(session, 'line.load', [TTL_MS, waits], 'k');
  const ends = () => {
    shard.pass(0);
    return shard.responses.map(([, response]) =>
      (response as unknown[]).filter((part) => typeof part === 'string').join(),
    );
  };

  it('gives every earlier `line.load` a verdict when it ends, even if that takes several entries', () => {
    shard.addWaiters(WAITERS, (session) => requestOnce(session));
    shard.run(loader, 'line.abandon', [lease, false, true], 'k');
    expect(requestOnce(other)).to.equal('PENDING');
    expect(ends()).to.eql(['granted,failed', ...Array(WAITERS - 1).fill('passed,failed')]);
  });

  it('keeps no `line.load` waiting behind the commands of older clients', () => {
    shard.addWaiters(2, request, 1);
    requestOnce(other);
    remove();
    expect(ends()).to.eql(['granted', 'passed,ended']);
  });

  it('is bypassed by a `line.load` that does not wait', () => {
    expect([requestOnce(other, false), fill()]).to.eql([['bypass', 0], [1]]);
  });

  it('lets only the earlier waiters bypass the cache, even if that takes several entries', () => {
    shard.addWaiters(WAITERS, request);
    shard.run(loader, 'line.abandon', [lease, true], 'k');
    request(other);
    shard.addWaiters(1, request);
    remove();
    expect(verdicts()).to.eql([...Array(WAITERS).fill('bypass'), 'granted']);
  });
});
