/** Tests that a stall of the client's own process does not count as the silence of a node. */
import { expect } from 'chai';
import { SilenceDetector } from '../../../../../protocol/client/links/silence-detector.js';
import type { Scheduler } from '../../../../../protocol/platform/env.js';
import { TimerHeap } from '../../../../../protocol/platform/timer-heap.js';
import { stub } from '../../../../support/stub.js';

describe('SilenceDetector', () => {
  it('gives the response to a ping a grace period after every stall of the client', () => {
    let [now_ms, silences] = [0, 0];
    const connection = { receivedBytes: 0 };
    let wake = () => {};
    const scheduler = stub<Scheduler>({
      now: () => now_ms,
      defer: (task) => task(),
      after(_, task) {
        wake = task;
        return { cancel() {} };
      },
    });
    const stall = () => {
      now_ms += 2000;
      wake();
    };
    const detector = new SilenceDetector(new TimerHeap(scheduler), stub(connection), 0, {
      isAwaitingResponse: () => true,
      ping() {},
      onQuiet() {},
      onSilent: () => silences++,
    });
    for (let i = 0; i < 3; i++) {
      connection.receivedBytes++;
      detector.ping();
      stall();
    }
    expect(silences).to.equal(0);
    stall();
    expect(silences).to.equal(1);
  });
});
