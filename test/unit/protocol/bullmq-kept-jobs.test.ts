/** Tests for how long the jobs of a BullMQ worker keep the client's session. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { KeptJobs } from '../../../protocol/client/adapters/bullmq/kept-jobs.js';

const HOUR_MS = 3_600_000;

describe("the jobs that keep a BullMQ worker's session", () => {
  function createJobs() {
    const jobs = new KeptJobs();
    const keeping = new Set<string>();
    const keep = (token: string, lock_ms: number) => {
      const keepSession = () => {
        keeping.add(token);
        return async () => void keeping.delete(token);
      };
      return jobs.keep({ keepSession }, token, lock_ms);
    };
    const untilReleased = async (token: string) => {
      while (keeping.has(token)) await sleep(1);
    };
    return { keep, keeping, untilReleased };
  }

  it('releases each job when its own lock expires, also after a job with an earlier lock has ended', async () => {
    const { keep, keeping, untilReleased } = createJobs();
    keep('long', HOUR_MS);
    keep('ended', 1).end();
    keep('hung', 10);
    await untilReleased('hung');
    expect([...keeping]).to.eql(['long']);
  });

  it('follows a renewal that extends or shortens the lock', async () => {
    const { keep, keeping, untilReleased } = createJobs();
    keep('extended', 1).renew(HOUR_MS);
    keep('shortened', HOUR_MS).renew(10);
    await untilReleased('shortened');
    expect([...keeping]).to.eql(['extended']);
  });

  it('causes no warning if a lock has expired before its timer is set', async () => {
    const warnings: string[] = [];
    const onWarning = ({ name }: Error) => warnings.push(name);
    process.on('warning', onWarning);
    const { keep, untilReleased } = createJobs();
    keep('expired', 0);
    await untilReleased('expired');
    process.off('warning', onWarning);
    expect(warnings).to.eql([]);
  });

  it('keeps the session again if a renewal succeeds after the lock has expired', async () => {
    const { keep, keeping, untilReleased } = createJobs();
    const job = keep('late', 1);
    await untilReleased('late');
    job.renew(1);
    expect([...keeping]).to.eql(['late']);
    await untilReleased('late');
  });
});
