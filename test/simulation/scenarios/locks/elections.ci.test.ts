/** Tests `cluster.election()` against simulated nodes. */
import { once } from 'node:events';
import { expect } from 'chai';
import type { Cluster, Election, Leadership } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, STEP_TIMEOUT_MS, startCluster, waitForLeader } from '../scenario-helpers.js';

describe('leader election', () => {
  let cluster: SimulatedCluster;
  let clients: [Cluster, Cluster];
  /** The same election in two clients. */
  let a: Election;
  let b: Election;
  let count = 0;

  before(async () => {
    cluster = await startCluster();
  });

  beforeEach(async () => {
    count++;
    const connect = (name: string) => cluster.result(cluster.client(`${name}${count}`, { ttl_ms: 2000 }));
    clients = [await connect('a'), await connect('b')];
    [a, b] = [clients[0].election(`e${count}`), clients[1].election(`e${count}`)];
  });

  afterEach(() => cluster.result(Promise.all(clients.map((client) => client.close()))));

  const until = (condition: () => boolean) => cluster.until(condition, STEP_TIMEOUT_MS);
  const revoke = () => cluster.result(clients[1].command('lock.revoke', [a.name, 0]));
  const leaderValue = async () => (await cluster.result(b.leader()))?.value;
  const codeOf = async (call: Promise<unknown>) => (await expectFailure(cluster, call)).code;
  const untilAborted = ({ signal }: Leadership) => once(signal, 'abort');
  const endSession = (client: Cluster) => cluster.result(clients[1].command('session.close', [client.session.id]));

  /** Collects the values that an observer yields. */
  function observe(election: Election): unknown[] {
    const values: unknown[] = [];
    void (async () => {
      for await (const leader of election.observe()) values.push(leader?.value);
    })();
    return values;
  }

  describe('campaign()', () => {
    it('elects the next candidate with a higher token when the leader resigns', async () => {
      const first = await cluster.result(a.campaign({ port: 1 }));
      const waiting = b.campaign('second');
      const expected = { value: { port: 1 }, token: first.token, clientId: clients[0].clientId };
      expect(await cluster.result(b.leader())).to.deep.equal(expected);
      await cluster.result(first[Symbol.asyncDispose]() as Promise<void>);
      const second = await cluster.result(waiting);
      expect(second.token).to.be.above(first.token);
      expect(second.fence).to.equal(`${a.name}:${second.token}`);
      expect([first.signal.reason.code, second.signal.aborted]).to.deep.equal(['CANCELLED', false]);
    });

    it('fails after wait_ms or a cancellation, and then never leads', async () => {
      const first = await cluster.result(a.campaign(1));
      expect(await codeOf(b.campaign(2, { wait_ms: 0 }))).to.equal('WOULD_BLOCK');
      expect(await codeOf(b.campaign(2, { wait_ms: 100 }))).to.equal('LOCK_TIMEOUT');
      const stop = new AbortController();
      const cancelled = b.campaign(2, { signal: stop.signal });
      await cluster.advance(50);
      stop.abort();
      expect(await codeOf(cancelled)).to.equal('CANCELLED');
      await cluster.result(first.resign());
      await cluster.advance(50);
      expect(await leaderValue()).to.equal(undefined);
    });

    it('keeps waiting after the loss of its session', async () => {
      const first = await cluster.result(b.campaign(1));
      const waiting = a.campaign(2);
      await cluster.advance(100);
      const { id } = clients[0].session;
      await endSession(clients[0]);
      await until(() => clients[0].session.id > id);
      await cluster.result(first.resign());
      expect((await cluster.result(waiting)).value).to.equal(2);
    });

    it('aborts the signal of a paused leader before any of its timers fire', async () => {
      const { signal, resign } = await cluster.result(a.campaign(1));
      const process = cluster.processOf(clients[0].clientId);
      process.pause();
      await cluster.result(b.campaign(2));
      expect([signal.aborted, signal.reason.code]).to.deep.equal([true, 'LOCK_LOST']);
      process.resume();
      await cluster.result(resign());
    });

    it('hands over when the client of the leader closes, before its session has ended', async () => {
      const first = await cluster.result(a.campaign(1));
      const ownCandidate = a.campaign(3).catch((error: ConcordError) => error.code);
      const successor = b.campaign(2);
      await cluster.advance(100);
      const { id } = clients[0].session;
      const closing = clients[0].close();
      expect(first.signal.aborted).to.equal(true);
      await cluster.result(successor);
      expect(cluster.node(leaderOf(cluster, 'c')).groups.sessions.isOpen(id)).to.equal(true);
      await cluster.result(closing);
      expect(await ownCandidate).to.equal('CLOSED');
    });

    it('rejects bad names, values and options without opening a session', async () => {
      const cyclic: unknown[] = [];
      cyclic.push(cyclic);
      for (const value of [undefined, () => {}, 1n, Number.NaN, { tags: new Set() }, cyclic])
        expect(await codeOf(a.campaign(value))).to.equal('INVALID');
      expect(await codeOf(a.campaign('x'.repeat(254)))).to.equal('TOO_BIG');
      expect(await codeOf(a.campaign(1, { wait_ms: -1 }))).to.equal('INVALID');
      expect((await expectFailure(cluster, a.campaign(1, { ttl: 5 } as never))).message).to.include('ttl_ms');
      const unnamed = clients[0].election('');
      for (const call of [() => unnamed.run(1, () => {}), unnamed.leader, () => unnamed.observe().next()])
        expect(await codeOf(call())).to.equal('INVALID');
      expect(clients[0].session.id).to.equal(0);
      await cluster.result(a.campaign('€'.repeat(253)));
      expect(await leaderValue()).to.have.lengthOf(253);
    });
  });

  describe('leader() and observe()', () => {
    it('treat only the exclusive holder of an ordinary lock as a leader', async () => {
      const values = observe(b);
      const lock = await cluster.result(clients[0].lock(a.name).acquire({ mode: 'u', note: 'host 1' }));
      expect(await leaderValue()).to.equal(undefined);
      await cluster.result(lock.convert('x'));
      await until(() => values.length === 2);
      await cluster.result(lock.convert('s'));
      await until(() => values.length === 3);
      expect(values).to.deep.equal([undefined, 'host 1', undefined]);
    });

    it('follow each leader across a failover, without a session', async () => {
      const first = await cluster.result(a.campaign(1));
      const values = observe(b);
      await until(() => values.length === 1);
      const node = leaderOf(cluster, 'c');
      cluster.kill(node);
      await waitForLeader(cluster, 'c', node);
      cluster.start(node);
      const next = a.campaign(2);
      await cluster.advance(200);
      await cluster.result(first.resign());
      await cluster.result(next);
      await until(() => values.at(-1) === 2);
      await cluster.result((await next).resign());
      await until(() => values.at(-1) === undefined);
      expect(values.filter((value) => value !== undefined)).to.deep.equal([1, 2]);
      expect(clients[1].session.id).to.equal(0);
    });

    it('give a slow consumer only the latest leader', async () => {
      const leaders = b.observe();
      await cluster.result(leaders.ready);
      await cluster.result((await cluster.result(a.campaign(1))).resign());
      await cluster.result(a.campaign(2));
      await cluster.advance(50);
      expect((await leaders.next()).value?.value).to.equal(2);
    });

    it('end the iteration without an error on close(), an abort or the end of the client', async () => {
      const stop = new AbortController();
      const iterators = [b.observe(), b.observe({ signal: stop.signal }), b.observe()];
      await cluster.result(Promise.all(iterators.map((iterator) => iterator.next())));
      const ends = iterators.map(async (iterator) => (await iterator.next()).done);
      iterators[0]?.close();
      stop.abort();
      expect(await Promise.all(ends.slice(0, 2))).to.deep.equal([true, true]);
      await cluster.result(clients[1].close());
      expect(await ends[2]).to.equal(true);
    });
  });

  describe('run()', () => {
    it('leads again after a loss, but only after every earlier function has returned', async () => {
      const tokens: number[] = [];
      let finish = () => {};
      const lead = ({ token }: Leadership) => {
        tokens.push(token);
        return new Promise<void>((resolve) => {
          finish = resolve;
        });
      };
      const runs = [a.run(1, lead), a.run(2, () => void tokens.push(0))];
      await until(() => tokens.length === 1);
      await revoke();
      await cluster.advance(1000);
      expect(tokens).to.have.lengthOf(1);
      finish();
      await until(() => tokens.length === 2);
      finish();
      await cluster.result(Promise.all(runs));
      expect(tokens[1]).to.be.above(tokens[0] as number);
      expect([tokens[2], await leaderValue()]).to.deep.equal([0, undefined]);
    });

    it('resigns, reports the error and campaigns again if the function throws', async () => {
      const errors: unknown[] = [];
      const tokens = new Set<number>();
      const lead = ({ token }: Leadership) => {
        if (tokens.add(token).size < 3) throw 'failed';
      };
      await cluster.result(a.run(1, lead, { onError: (error) => errors.push(error) }));
      expect(errors).to.deep.equal(['failed', 'failed']);
    });

    it('keeps leading after its signal is aborted, until the function has returned', async () => {
      const stop = new AbortController();
      const seen: unknown[] = [];
      const lead = async (leadership: Leadership) => {
        stop.abort();
        seen.push(leadership.signal.aborted, (await b.leader())?.value);
        leadership.signal.throwIfAborted();
      };
      await cluster.result(a.run(1, lead, { signal: stop.signal, onError: (error) => seen.push(error) }));
      expect([...seen, await leaderValue()]).to.deep.equal([true, 1, undefined]);
    });

    it('resolves when the client closes, whether it leads or waits', async () => {
      const runs = [a.run(1, untilAborted)];
      await cluster.advance(100);
      runs.push(b.run(2, untilAborted));
      await cluster.advance(100);
      await cluster.result(Promise.all([clients[1].close(), clients[0].close(), ...runs]));
      expect(await codeOf(a.run(1, untilAborted))).to.equal('CLOSED');
    });
  });
});
