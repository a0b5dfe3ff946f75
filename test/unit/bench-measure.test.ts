/** How `concord bench` measures a load: what counts, in how many stretches, and what becomes of it when it is interrupted. */
import { expect } from 'chai';
import { ConcordError } from '../../protocol/errors.js';
import { type MonitoredCluster, measureWorkload } from '../../tui/bench/measure.js';
import type { Workload } from '../../tui/bench/workload.js';

const WATCHED: MonitoredCluster = {
  cluster: {
    members: [],
    admin: () => Promise.reject(new ConcordError('UNREACHABLE')),
    leaderOf: () => 'n1',
  },
  pids: new Map(),
};

/** A load on nothing, which counts what it is told. */
class FakeWorkload implements Workload {
  readonly group = 's0';
  readonly handOvers = null;
  calls_max = Number.POSITIVE_INFINITY;
  failures = 0;
  checks = 0;
  rooms = 0;
  called = 0;
  fail = false;
  #due = Number.POSITIVE_INFINITY;
  #act = () => {};

  createCalls() {
    return [
      () => {
        if (++this.called === this.#due) this.#act();
        if (this.fail) return Promise.reject(new ConcordError('TIMEOUT'));
        return new Promise((resolve) => setTimeout(resolve, 1));
      },
    ];
  }

  setRecording(): void {}

  /** Acts at the call so many calls from now. */
  after(calls: number, act: () => void): void {
    this.#due = this.called + calls;
    this.#act = act;
  }

  async prepare(): Promise<void> {}
  async cleanUp(): Promise<void> {}

  recordFailures(calls: number): void {
    this.failures += calls;
  }

  async check(): Promise<void> {
    this.checks++;
  }

  async drain(): Promise<void> {
    this.rooms++;
  }
}

const WANTED = { depth: 4, seconds: 0.2 };
const NEVER = new AbortController().signal;

describe('benchmark measurement', () => {
  it('excludes responses from before and after the measured interval', async () => {
    const workload = new FakeWorkload();
    const { latencies, usage, failures, interrupted, leader } = await measureWorkload(WATCHED, workload, WANTED, NEVER);
    expect(latencies.count).to.be.greaterThan(0).and.lessThan(workload.called);
    expect(usage.ms).to.be.at.least(WANTED.seconds * 1000 - 1);
    expect([failures.size, interrupted, leader]).to.deep.equal([0, false, 'n1']);
    expect([workload.failures, workload.checks]).to.deep.equal([0, 1]);
  });

  it('frees capacity and resumes until the full duration has been measured', async () => {
    const workload = new FakeWorkload();
    workload.calls_max = 500;
    const { latencies, usage } = await measureWorkload(WATCHED, workload, WANTED, NEVER);
    expect(usage.ms).to.be.at.least(WANTED.seconds * 1000 - 1);
    expect(workload.rooms).to.be.greaterThan(1);
    expect(latencies.count).to.be.greaterThan(0).and.lessThan(workload.called);
  });

  it('returns partial results when interrupted', async () => {
    const workload = new FakeWorkload();
    const interruption = new AbortController();
    let looks = 0;
    const cluster: MonitoredCluster['cluster'] = {
      ...WATCHED.cluster,
      members: [{ id: 'n1', address: 'a:1', connected: true }],
      admin() {
        // The second look, of two questions each, is the one with which the time that counts begins.
        if (++looks === 4) workload.after(100, () => interruption.abort());
        return Promise.reject(new ConcordError('UNREACHABLE'));
      },
    };
    const wanted = { depth: 4, seconds: 3600 };
    const { latencies, interrupted } = await measureWorkload(
      { ...WATCHED, cluster },
      workload,
      wanted,
      interruption.signal,
    );
    expect(latencies.count).to.be.greaterThan(0);
    expect(interrupted).to.equal(true);
  });

  it('fails with CANCELLED if interrupted before the measured interval starts', async () => {
    const interruption = new AbortController();
    interruption.abort();
    const error = await measureWorkload(WATCHED, new FakeWorkload(), WANTED, interruption.signal).catch(
      (caught) => caught,
    );
    expect(error).to.have.property('code', 'CANCELLED');
  });

  it('aborts a workload in which every call fails, and reports the error codes', async () => {
    const workload = new FakeWorkload();
    workload.fail = true;
    const { latencies, failures } = await measureWorkload(WATCHED, workload, { depth: 64, seconds: 3600 }, NEVER);
    expect(latencies.count).to.equal(0);
    expect(failures.get('TIMEOUT')).to.equal(workload.called);
    expect(workload.failures).to.equal(workload.called);
  });
});
