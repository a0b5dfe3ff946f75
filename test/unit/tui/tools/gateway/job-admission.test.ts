/** Tests how the gateway holds new jobs back, with a backlog and a clock that the test controls. */
import { expect } from 'chai';
import { JobAdmission } from '../../../../../tui/tools/gateway/job-admission.js';

describe('the admission of new jobs in the HTTP gateway', () => {
  let isBacklogged: boolean;
  let now_ms: number;
  let timeouts: number[];
  let admission: JobAdmission;
  beforeEach(() => {
    [isBacklogged, now_ms, timeouts] = [true, 0, []];
    admission = new JobAdmission(
      () => isBacklogged,
      () => now_ms,
    );
  });

  const add = (timeout_ms = 5000) =>
    admission
      .run(timeout_ms, async (left_ms) => timeouts.push(left_ms))
      .catch(({ status, code, definite }) => ({ status, code, definite }));
  const REFUSED = { status: 429, code: 'OVERLOADED', definite: true };

  it('sends a job immediately if its shard has no backlog', () => {
    isBacklogged = false;
    void add();
    expect(timeouts).to.deep.equal([5000]);
  });

  it('sends waiting jobs in order, with the rest of their timeout, once the backlog has gone', async () => {
    const added = [add(5000), add(6000)];
    [isBacklogged, now_ms] = [false, 500];
    added.push(add(7000));
    await Promise.all(added);
    expect(timeouts).to.deep.equal([4500, 5500, 7000]);
  });

  it('refuses a new job immediately while another has waited for a second', async () => {
    const first = add();
    now_ms = 1000;
    expect(await add()).to.deep.equal(REFUSED);
    isBacklogged = false;
    expect(await first).to.equal(1);
  });

  it('refuses a job that has waited for half of its timeout, without sending it', async () => {
    const added = add();
    now_ms = 2500;
    expect([await added, timeouts]).to.deep.equal([REFUSED, []]);
  });
});
