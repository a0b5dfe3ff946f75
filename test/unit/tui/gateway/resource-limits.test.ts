import { expect } from 'chai';
import type { WatchQuota } from '../../../../protocol/client/cache/key-watch.js';
import { GATEWAY_LIMITS } from '../../../../tui/gateway/limits.js';
import { ResponseBuffers } from '../../../../tui/gateway/response-buffers.js';
import { WaitSlots } from '../../../../tui/gateway/wait-slots.js';
import { openWatchStream } from '../../../../tui/gateway/watch-stream.js';
import { until } from '../../../support/until.js';

const { unsent_bytes_max, light_bytes_max, stall_ms_max, waits_max, name_waits_max } = GATEWAY_LIMITS;

describe("the gateway's unsent responses", () => {
  let now_ms: number;
  let buffers: ResponseBuffers;
  beforeEach(() => {
    now_ms = 0;
    buffers = new ResponseBuffers(() => now_ms);
  });

  function hold(bytes: number) {
    const socket = { destroyed: false, destroy: () => Object.assign(socket, { destroyed: true }) as never };
    const report = buffers.open(socket);
    report(bytes);
    return Object.assign(socket, { report });
  }

  it('admits only a small response at the limit', () => {
    hold(unsent_bytes_max);
    expect([buffers.admit(light_bytes_max), buffers.admit(light_bytes_max + 1)]).to.deep.equal([true, false]);
  });

  it('closes a stalled connection only to make room, and spares one that makes progress', () => {
    const [reading, stalled] = [hold(unsent_bytes_max / 4), hold(unsent_bytes_max / 2)];
    now_ms = stall_ms_max;
    reading.report(unsent_bytes_max / 4);
    expect([buffers.admit(unsent_bytes_max / 4), stalled.destroyed]).to.deep.equal([true, false]);
    expect(buffers.admit(unsent_bytes_max)).to.equal(false);
    expect([stalled.destroyed, reading.destroyed]).to.deep.equal([true, false]);
  });

  it('closes the oldest connection immediately if responses that cannot be refused far exceed the limit', () => {
    const sockets = [hold(unsent_bytes_max), hold(unsent_bytes_max)];
    expect(sockets.map(({ destroyed }) => destroyed)).to.deep.equal([true, false]);
  });

  it('resumes as many waiters as there is room for, in order', async () => {
    const { report } = hold(unsent_bytes_max - 2 ** 20);
    const resumed: number[] = [];
    const first = Promise.withResolvers<void>();
    buffers.waitForRoom(first.resolve);
    for (const waiter of [2, 3]) buffers.waitForRoom(() => resumed.push(waiter));
    await first.promise;
    expect(resumed).to.deep.equal([]);
    report(0);
    await until('all waiters have resumed', () => resumed.join() === '2,3');
  });
});

describe("the keys of the gateway's watches", () => {
  async function open() {
    const watch = { ready: Promise.resolve(), isClosed: false, close: () => Object.assign(watch, { isClosed: true }) };
    let quota: WatchQuota;
    const streamWatch = (...args: unknown[]) => {
      quota = args.at(-1) as WatchQuota;
      return watch;
    };
    const call = { cluster: { cache: () => ({ streamWatch }) }, request: {}, buffers: { open: () => () => {} } };
    await openWatchStream(call as never, '', true);
    return Object.assign(watch, { remember: (keyBytes: number) => quota.report(0, keyBytes) });
  }

  it('ends only a large watch that grows beyond the limit', async () => {
    const watches = [await open(), await open(), await open()] as const;
    const [large, small, growing] = watches;
    large.remember(GATEWAY_LIMITS.watched_key_bytes_max);
    small.remember(light_bytes_max);
    growing.remember(light_bytes_max + 1);
    large.remember(GATEWAY_LIMITS.watched_key_bytes_max - 1);
    for (const watch of watches) watch.remember(0);
    expect(watches.map(({ isClosed }) => isClosed)).to.deep.equal([false, false, true]);
  });
});

describe("the gateway's waits", () => {
  function fill(slots: WaitSlots, name: string): number {
    for (let count = 0; ; count++)
      try {
        slots.take(name);
      } catch (error) {
        expect(error).to.include({ status: 429 });
        return count;
      }
  }

  it('leaves room for other queues after several have taken all that they can', () => {
    const slots = new WaitSlots();
    expect([...'abcde'].map((name) => fill(slots, name))).to.deep.equal([name_waits_max, name_waits_max, 16, 16, 16]);
  });

  it('limits the waits of all queues together, and reuses a freed slot', () => {
    const slots = new WaitSlots();
    const frees = Array.from({ length: waits_max }, (_, i) => slots.take(`${i}`));
    expect(fill(slots, 'late')).to.equal(0);
    frees[0]?.();
    expect(fill(slots, 'late')).to.equal(1);
  });
});
