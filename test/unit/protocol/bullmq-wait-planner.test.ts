import { expect } from 'chai';
import { IdleWait } from '../../../protocol/client/adapters/bullmq/idle-wait.js';
import { WaitPlanner } from '../../../protocol/client/adapters/bullmq/wait-planner.js';

const FULL_RESPONSE = { hasJobs: true, isQueueEmpty: false };
const LONG_WAIT = { hasWaited: true, wasBrief: false };

describe('wait states of a BullMQ worker', () => {
  let planner: WaitPlanner;

  beforeEach(() => {
    planner = new WaitPlanner();
  });

  it('expects a drained queue after a short response, or after the first fetch that follows a wait', () => {
    planner.onFetched({ hasJobs: true, isQueueEmpty: true });
    expect(planner.canSettleAndWait).to.equal(true);
    expect(planner.onWaitEmpty('notifying', LONG_WAIT)).to.equal('fetch');
    planner.onFetched(FULL_RESPONSE);
    expect(planner.canSettleAndWait).to.equal(true);
    planner.onFetched(FULL_RESPONSE);
    expect(planner.canSettleAndWait).to.equal(false);
  });

  it('defers one wait after a lone job for which other workers were waiting', () => {
    planner.onWakeup(true);
    planner.onWaitEmpty('notifying', LONG_WAIT);
    planner.onFetched(FULL_RESPONSE);
    expect(planner.shouldDeferWait).to.equal(true);
    planner.onWaiting();
    expect(planner).to.include({ shouldDeferWait: false, canSettleAndWait: true });
  });

  for (const [condition, hasOthers, hasJobs, wasBrief] of [
    ['no other worker waits', false, true, false],
    ['another worker took the job', true, false, false],
    ['jobs are frequent', true, true, true],
  ] as const)
    it(`defers no wait if ${condition}`, () => {
      planner.onWakeup(hasOthers);
      planner.onFetched({ hasJobs, isQueueEmpty: true });
      planner.onWaitEmpty('notifying', { hasWaited: true, wasBrief });
      expect(planner.shouldDeferWait).to.equal(false);
    });

  it('follows a delivering wait that times out with a notifying wait', () => {
    planner.onWaitDelivered(true);
    expect(planner.chooseWait(true)).to.equal('delivering');
    expect(planner.onWaitEmpty('delivering', LONG_WAIT)).to.equal('wait');
    expect(planner.chooseWait(false)).to.equal('notifying');
  });

  it('allows only notifying waits without settlements after a manual fetch', () => {
    planner.onManualFetch();
    planner.onWaitDelivered(true);
    expect(planner.chooseWait(false)).to.equal('notifying');
    expect(() => planner.chooseWait(true)).to.throw('a worker that fetches manually cannot settle and wait');
  });

  it('rejects a wait with settlements during a backlog', () => {
    planner.onWaitDelivered(false);
    expect(() => planner.chooseWait(true)).to.throw('a worker that expects a backlog cannot settle and wait');
  });

  it('rejects a second waiting command', () => {
    const idleWait = new IdleWait();
    idleWait.begin('sent');
    expect(() => idleWait.begin('settling')).to.throw('a worker that is waiting cannot begin another wait');
  });
});
