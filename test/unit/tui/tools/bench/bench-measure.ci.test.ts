/** Tests how `concord bench` measures a workload: which calls count, pauses to drain the workload, and interrupts. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { type MonitoredCluster, measureWorkload } from '../../../../../tui/tools/bench/measurement/measure.js';
import type { Workload } from '../../../../../tui/tools/bench/measurement/workload.js';

const FAKE_CLUSTER: MonitoredCluster = {
  cluster: {
    members: [],
    admin: () => Promise.reject(new ConcordError('UNREACHABLE')),
    leaderOf: () => 'n1',
  },
  pids: new Map(),
};

/** A workload that uses no cluster and counts the calls that it receives. */
class FakeWorkload implements Workload {
  readonly group = 's0';
  readonly handOverLatencies = null;
  calls_max = Number.POSITIVE_INFINITY;
  failures = 0;
  checkCount = 0;
  drainCount = 0;
  callCount = 0;
  shouldFail = false;
  isInstant = false;
  #scheduledCallNumber = Number.POSITIVE_INFINITY;
  #scheduledAction = () => {};

  createCalls() {
    return [
      () => {
        if (++this.callCount === this.#scheduledCallNumber) this.#scheduledAction();
        if (this.shouldFail) return Promise.reject(new ConcordError('TIMEOUT'));
        return this.isInstant ? Promise.resolve() : new Promise((resolve) => setTimeout(resolve, 1));
      },
    ];
  }

  setRecording(_isRecording: boolean): void {}

  /** Runs `action` during the nth call from now, where n is `calls`. */
  runAfterCalls(calls: number, action: () => void): void {
    this.#scheduledCallNumber = this.callCount + calls;
    this.#scheduledAction = action;
  }

  async prepare(): Promise<void> {}
  async cleanUp(): Promise<void> {}

  recordFailures(calls: number): void {
    this.failures += calls;
  }

  async checkNoDataLoss(): Promise<void> {
    this.checkCount++;
  }

  async drain(): Promise<void> {
    this.drainCount++;
  }
}

const MEASURE_OPTIONS = { depth: 4, seconds: 0.2 };
const NEVER_ABORTED = new AbortController().signal;

describe('benchmark measurement', () => {
  it('excludes responses from before and after the measured interval', async () => {
    const workload = new FakeWorkload();
    const { latencies, usage, failures, interrupted, leader } = await measureWorkload(
      FAKE_CLUSTER,
      workload,
      MEASURE_OPTIONS,
      NEVER_ABORTED,
    );
    expect(latencies.count).to.be.greaterThan(0).and.lessThan(workload.callCount);
    expect(usage.ms).to.be.at.least(MEASURE_OPTIONS.seconds * 1000 - 1);
    expect([failures.size, interrupted, leader]).to.deep.equal([0, false, 'n1']);
    expect([workload.failures, workload.checkCount]).to.deep.equal([0, 1]);
  });

  it('drains the workload at its call limit, and resumes until the full duration has been measured', async () => {
    const workload = new FakeWorkload();
    workload.calls_max = 500;
    // The first interval must reach the limit at any speed of the machine.
    workload.setRecording = (isRecording) => {
      workload.isInstant = isRecording && workload.drainCount === 1;
    };
    const { latencies, usage } = await measureWorkload(FAKE_CLUSTER, workload, MEASURE_OPTIONS, NEVER_ABORTED);
    expect(usage.ms).to.be.at.least(MEASURE_OPTIONS.seconds * 1000 - 1);
    expect(workload.drainCount).to.be.greaterThan(1);
    expect(latencies.count).to.be.greaterThan(0).and.lessThan(workload.callCount);
  });

  it('returns partial results when interrupted', async () => {
    const workload = new FakeWorkload();
    const interruption = new AbortController();
    let adminRequests = 0;
    const cluster: MonitoredCluster['cluster'] = {
      ...FAKE_CLUSTER.cluster,
      members: [{ id: 'n1', address: 'a:1', connected: true }],
      admin() {
        // Each usage sample makes two admin requests, so the fourth request marks the start of the measured interval.
        if (++adminRequests === 4) workload.runAfterCalls(100, () => interruption.abort());
        return Promise.reject(new ConcordError('UNREACHABLE'));
      },
    };
    const options = { depth: 4, seconds: 3600 };
    const { latencies, interrupted } = await measureWorkload(
      { ...FAKE_CLUSTER, cluster },
      workload,
      options,
      interruption.signal,
    );
    expect(latencies.count).to.be.greaterThan(0);
    expect(interrupted).to.equal(true);
  });

  it('fails with CANCELLED if interrupted before the measured interval starts', async () => {
    const interruption = new AbortController();
    interruption.abort();
    const error = await measureWorkload(FAKE_CLUSTER, new FakeWorkload(), MEASURE_OPTIONS, interruption.signal).catch(
      (caught) => caught,
    );
    expect(error).to.have.property('code', 'CANCELLED');
  });

  it('aborts a workload in which every call fails, and reports the error codes', async () => {
    const workload = new FakeWorkload();
    workload.shouldFail = true;
    const { latencies, failures } = await measureWorkload(
      FAKE_CLUSTER,
      workload,
      { depth: 64, seconds: 3600 },
      NEVER_ABORTED,
    );
    expect(latencies.count).to.equal(0);
    expect(failures.get('TIMEOUT')).to.equal(workload.callCount);
    expect(workload.failures).to.equal(workload.callCount);
  });
});
