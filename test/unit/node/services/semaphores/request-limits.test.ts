/** Tests semaphores whose limit comes with each request, and the reads that show holders and waiters. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { SEMAPHORE_LIMITS } from '../../../../../node/services/semaphores/semaphores.js';
import { SemaphoreTables } from '../../../../../node/services/semaphores/state.js';
import type { ResultOf } from '../../../../../protocol/schema/operations.js';
import { type CommandHandle, LockGroup, type LockSession } from '../../../../support/services/lock-fixture.js';

describe('a semaphore with a limit in each request', () => {
  let group: LockGroup;
  let a: LockSession;
  let b: LockSession;

  function start(): void {
    group = new LockGroup({}, { semaphores: { ...SEMAPHORE_LIMITS, semaphores_max: 1 } });
    a = group.openSession('anna');
    b = group.openSession('bert');
  }
  beforeEach(start);

  const acquire = (client: LockSession, permits: number, limit: number, wait = 0, owner = 1, name = 'pool') =>
    client.run('sem.acquire', [owner, name, permits, wait, limit]);
  const release = (client: LockSession, permits: number, owner = 1) =>
    client.run('sem.release', [owner, 'pool', permits]);
  const list = (glob = '*', limit = 100, after = '') =>
    group.replica.query('sem.list', [glob, limit, after]) as ResultOf<'sem.list'>;
  const namesOf = ([rows, hasMore]: ResultOf<'sem.list'>) => [rows.map(([name]) => name), hasMore];

  it('does not count towards the maximum of stored limits, whose error names the option', () => {
    a.run('sem.set', ['stored', 1]);
    for (const name of ['x', 'y', 'z']) expect(acquire(a, 1, 2, 0, 1, name).status).to.deep.equal([2, 1, 1]);
    expect(a.run('sem.set', ['more', 1]).message).to.contain('option `limit`');
  });

  it('rejects an invalid name, more permits than the limit, and a request without any limit', () => {
    expect(acquire(a, 1, 2, 0, 1, '').status).to.equal('INVALID');
    expect(acquire(a, 3, 2, 1000).status).to.equal('INVALID');
    acquire(a, 1, 2);
    expect(acquire(b, 1, 0).status).to.equal('NO_SUCH_SEMAPHORE');
  });

  it('lets a stored limit override the requests until it is deleted', () => {
    acquire(a, 1, 1);
    const [small, large] = [acquire(b, 1, 1, 1000), acquire(b, 3, 3, 1000, 2)];
    a.run('sem.set', ['pool', 2]);
    expect([small.status, large.status]).to.deep.equal([[2, 0, 1], 'INVALID']);
    const waiting = acquire(b, 1, 3, 1000, 3);
    expect(waiting.status).to.equal('PENDING');
    a.run('sem.set', ['pool', 0]);
    expect(waiting.status).to.deep.equal([3, 0, 1]);
  });

  it('describes holders and waiters with their limit and age, and continues after the last ones received', () => {
    acquire(a, 1, 2);
    group.wait(30);
    acquire(b, 2, 3);
    acquire(b, 1, 2, 100, 2);
    group.wait(10);
    const describe = (...after: [number, number, number]) =>
      group.replica.query('sem.describe', ['pool', ...after]) as NonNullable<ResultOf<'sem.describe'>>;
    const [status, holders, waiters] = describe(0, 0, 0);
    const position = waiters[0]?.[7] ?? 0;
    expect(status).to.deep.equal([3, 0, 3, false, 2, 1]);
    expect(holders).to.deep.equal([
      [a.session, 'anna', 1, 1, 2, 40],
      [b.session, 'bert', 1, 2, 3, 10],
    ]);
    expect(waiters).to.deep.equal([[b.session, 'bert', 2, 1, 2, 10, 90, position]]);
    expect(describe(a.session, 1, position)).to.deep.equal([status, holders.slice(1), [], []]);
  });

  it('is listed once among the stored semaphores, by glob, page and permission', () => {
    a.run('sem.set', ['b', 5]);
    for (const name of ['c', 'a1', 'a2']) acquire(a, 1, 1, 0, 1, name);
    acquire(b, 1, 1, 100, 1, 'c');
    expect(namesOf(list())).to.deep.equal([['a1', 'a2', 'b', 'c'], false]);
    acquire(a, 1, 1, 0, 1, 'b');
    expect(namesOf(list('*', 2, 'a1'))).to.deep.equal([['a2', 'b'], true]);
    expect(list('c*')).to.deep.equal([[['c', [1, 0, 1, false, 1, 1], ['anna'], ['bert']]], false]);
    const scoped = group.replica.query('sem.list_scoped', [
      ['a2', 'b*'],
      ['*', 100, ''],
    ]);
    expect(namesOf(scoped as ResultOf<'sem.list'>)).to.deep.equal([['a2', 'b'], false]);
  });

  it('grants each request in order once it fits its own limit, and leaves no row when idle', async () => {
    const step = fc.record({
      action: fc.constantFrom('acquire', 'acquire', 'acquire', 'release', 'release', 'cancel', 'timeout', 'end'),
      pick: fc.nat(5),
      permits: fc.integer({ min: 1, max: 2 }),
      limit: fc.integer({ min: 2, max: 4 }),
    });
    type Request = { client: LockSession; owner: number; permits: number; limit: number; command: CommandHandle };
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
        start();
        let holders: Request[] = [];
        let waiters: Request[] = [];
        for (const [owner, { action, pick, permits, limit }] of steps.entries()) {
          const client = pick % 2 === 0 ? a : b;
          if (action === 'acquire') {
            waiters.push({ client, owner, permits, limit, command: acquire(client, permits, limit, 100, owner) });
          } else if (action === 'release') {
            for (const holder of holders.splice(pick % 3, 1)) release(holder.client, holder.permits, holder.owner);
          } else if (action === 'cancel') {
            for (const waiter of waiters.splice(pick % 3, 1)) waiter.client.cancel(waiter.command);
          } else if (action === 'end') {
            group.expire(b);
            holders = holders.filter((holder) => holder.client !== b);
            waiters = waiters.filter((waiter) => waiter.client !== b);
            b = group.openSession();
          } else group.wait(100);
          for (let next = waiters.shift(); next !== undefined; next = waiters.shift()) {
            if (holders.reduce((sum, holder) => sum + holder.permits, next.permits) <= next.limit) holders.push(next);
            else if (action !== 'timeout') {
              waiters.unshift(next);
              break;
            }
          }
          for (const { command } of holders) expect(command.status).to.be.an('array');
          for (const { command } of waiters) expect(command.status).to.equal('PENDING');
          expect(group.resourceUsage()['semaphore_holders'] ?? 0).to.equal(holders.length);
        }
        group.expire(a, b);
        expect(group.resourceUsage()).to.deep.equal({});
        expect(new SemaphoreTables(group.tables).grants.size).to.equal(0);
        expect(group.replica.query('sem.find', ['pool'])).to.equal(null);
      }),
      { numRuns: 50 },
    );
  });
});
