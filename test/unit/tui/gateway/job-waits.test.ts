/** Tests how long polls share waits, against a cluster whose responses the test controls. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect } from 'chai';
import type { Client } from '../../../../protocol/client/cluster.js';
import type { CommandPolicy } from '../../../../protocol/client/session/calls/call.js';
import type { OperationOptions } from '../../../../protocol/client/types.js';
import { JobWaits } from '../../../../tui/gateway/job-waits.js';
import { stub } from '../../../support/stub.js';
import { until } from '../../../support/until.js';

const HOUR_MS = 3_600_000;
const jobs = (id: number) => [[id, Buffer.alloc(0), 1, 0]];

describe('the waits for jobs of the HTTP gateway', () => {
  let requests: (OperationOptions & CommandPolicy & { name: string; end(outcome: unknown): void })[];
  let callers: AbortController;
  let waits: JobWaits;
  beforeEach(() => {
    requests = [];
    callers = new AbortController();
    const request = (name: string, _: unknown, options: OperationOptions, policy: CommandPolicy) =>
      new Promise((resolve, reject) => {
        const end = (outcome: unknown) => (outcome instanceof Error ? reject(outcome) : resolve(outcome));
        requests.push({ name, ...options, ...policy, end });
      });
    waits = new JobWaits(stub<Client>({ request: request as Client['request'] }));
  });
  afterEach(() => callers.abort());

  const poll = (wait_ms = HOUR_MS, timeout_ms = HOUR_MS, n = 1) =>
    waits.take('q', n, wait_ms, { timeout_ms, signal: callers.signal }).catch((error) => error.code ?? error.message);

  it('serves many polls in order with few waits, and replaces each wait that ends', async () => {
    const polls = Array.from({ length: 100 }, () => poll());
    expect(requests).to.have.length(8);
    requests[5]?.end(jobs(1));
    requests[0]?.end([]);
    requests[1]?.end(new Error('refused'));
    expect(await Promise.all(polls.slice(0, 2))).to.deep.equal([jobs(1), 'refused']);
    expect(requests).to.have.length(11);
  });

  it('does not share a wait between polls for different numbers of jobs', () => {
    for (let i = 0; i < 20; i++) void poll(HOUR_MS, HOUR_MS, 1 + (i % 2));
    expect(requests).to.have.length(16);
  });

  it('ends a short poll only once the cluster has found no job', async () => {
    let outcome: unknown;
    void poll(1).then((value) => {
      outcome = value;
    });
    expect(await poll(1, 20)).to.equal('TIMEOUT');
    expect(outcome).to.equal(undefined);
    requests[0]?.onPending?.();
    await until('the poll has ended', () => outcome !== undefined);
    expect(outcome).to.deep.equal([]);
  });

  describe('of a worker that repeats its poll', () => {
    const pollEmptyQueue = async (times: number) => {
      for (let i = 0; i < times; i++) {
        const outcome = poll(1);
        requests.at(-1)?.onPending?.();
        expect(await outcome).to.deep.equal([]);
      }
    };
    const cancellations = () => requests.map(({ signal }) => signal?.aborted);

    it('are one wait from the second poll on, which ends when the polls stop', async () => {
      await pollEmptyQueue(20);
      expect(cancellations()).to.deep.equal([true, false]);
      await until('the wait is cancelled', () => cancellations().every(Boolean));
    });

    it('return a job that arrives between two polls, and start again with the next poll', async () => {
      await pollEmptyQueue(2);
      requests[1]?.end(jobs(1));
      await nextTurn();
      expect(requests.slice(2).map(({ name }) => name)).to.deep.equal(['queue.return']);
      const outcome = poll();
      requests[3]?.end(jobs(1));
      expect(await outcome).to.deep.equal(jobs(1));
    });
  });

  it('cancels the wait of a poll that has ended, and returns a job that arrives anyway', async () => {
    const outcome = poll();
    requests[0]?.end(jobs(1));
    callers.abort();
    expect([await outcome, requests[0]?.signal?.aborted]).to.deep.equal(['CANCELLED', true]);
    await nextTurn();
    expect(requests.map(({ name }) => name)).to.deep.equal(['queue.work', 'queue.return']);
  });
});
