/** Tests the wait with which the comparisons give Redis the durability of Concord. */
import { setImmediate as nextCallback } from 'node:timers/promises';
import { expect } from 'chai';
import type { Durability } from '../../../protocol/client/index.js';
import { checkMajoritySupport, MajorityWait } from '../../bench/redis-majority.js';

describe('majority writes of Redis in the comparisons', () => {
  function createWait(durability: Durability, respond = (_command: string): unknown => 1) {
    const sent: string[] = [];
    const call = async (command: string, ...args: number[]) => {
      sent.push([command, ...args].join(' '));
      return await respond(command);
    };
    return { sent, wait: new MajorityWait({ call }, durability) };
  }

  it('shares one WAIT and one WAITAOF between the writes of an event-loop iteration', async () => {
    const { sent, wait } = createWait('quorum');
    expect(await Promise.all(['a', 'b'].map((result) => wait.confirm(Promise.resolve(result))))).to.eql(['a', 'b']);
    expect(sent).to.deep.equal(['WAIT 1 0', 'WAITAOF 1 1 0']);
  });

  it('does not confirm a write with a wait that was sent before the write', async () => {
    const syncs: (() => void)[] = [];
    const { wait } = createWait('quorum', (command) => command === 'WAIT' || new Promise<void>((r) => syncs.push(r)));
    const confirmed: string[] = [];
    for (const write of ['first', 'second']) {
      void wait.confirm(Promise.resolve(write)).then((result) => confirmed.push(result));
      await nextCallback();
    }
    expect(confirmed).to.deep.equal([]);
    syncs[0]?.();
    await nextCallback();
    expect(confirmed).to.deep.equal(['first']);
  });

  it('waits for no disk with memory durability', async () => {
    const { sent, wait } = createWait('memory');
    await wait.confirm(Promise.resolve());
    expect(sent).to.deep.equal(['WAIT 1 0']);
  });

  it('requires Redis 7.2 or later', () => {
    expect(() => checkMajoritySupport('7.0.15')).to.throw('needs Redis 7.2 or later, but PATH has Redis 7.0.15');
    for (const version of ['7.2.0', '7.10.1', '10.0.0']) checkMajoritySupport(version);
  });
});
