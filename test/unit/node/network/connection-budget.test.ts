import { expect } from 'chai';
import { ConnectionBudget, OVERDUE_MS_MAX, TURN_MS } from '../../../../node/network/connection-budget.js';
import { STALL_MS_MAX } from '../../../../node/network/output-budget.js';
import { ByteBudget, RequestBuffer } from '../../../../node/network/request-buffer.js';
import { RequestGate } from '../../../../protocol/client/links/request-gate.js';
import { AMPLE_BUFFER_LIMITS } from '../../../../protocol/config/buffer-limits.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { Scheduler } from '../../../../protocol/platform/env.js';
import { seededRandom } from '../../../simulation/environment/time.js';
import { stub } from '../../../support/stub.js';

const FRAME_BYTES = 1_000_000;
const MIB = 1 << 20;

/** Events that keep their order. */
type Channel = (() => void)[];

describe('byte budgets of client connections', () => {
  let buffer: RequestBuffer;
  let timers: Set<() => void>;
  let connections: ConnectionBudget[];
  let disconnected: number[];

  const after = (_: number, task: () => void) => {
    timers.add(task);
    return { cancel: () => void timers.delete(task) };
  };
  const scheduler = stub<Scheduler>({ after, now: () => 0, defer: (task) => task() });

  /** The buffer for slow frames can read one frame, and hold half of another. */
  function createBuffer(request_bytes_max: number): void {
    buffer = new RequestBuffer({ ...AMPLE_BUFFER_LIMITS, request_bytes_max, slow_frame_bytes_max: 1.5 * FRAME_BYTES });
    [timers, connections, disconnected] = [new Set(), [], []];
  }

  function connect(onCapacity = (_share: number, _reserved: number) => {}, user?: ByteBudget): ConnectionBudget {
    const i = connections.length;
    const disconnect = () => {
      disconnected.push(i);
      at(i).close();
    };
    connections.push(new ConnectionBudget(buffer, user, scheduler, { onChanged() {}, onCapacity, disconnect }));
    return at(i);
  }

  beforeEach(() => {
    createBuffer(2 * FRAME_BYTES);
    for (let i = 0; i < 5; i++) connect();
  });

  const at = (i: number) => connections[i] as ConnectionBudget;
  const reading = () => connections.flatMap(({ isExhausted }, i) => (isExhausted ? [] : [i]));
  const usage = () => [buffer.total.used, buffer.slow.reading.used, buffer.slow.paused.used];

  function advance(ms: number): void {
    for (let i = 0; i < ms / TURN_MS; i++) for (const task of [...timers]) if (timers.delete(task)) task();
  }

  function beginFrames(indexes: number[], receivedBytes = 1): void {
    for (const i of indexes) at(i).onPartialFrame(FRAME_BYTES, receivedBytes);
  }

  function finishFrame(i: number, correlation = 1, bytes = FRAME_BYTES): void {
    at(i).onFrameComplete();
    at(i).charge(correlation, bytes);
    at(i).onFrameHandled();
  }

  it('reads only as many large frames as fit into the budget, in the order of their arrival', () => {
    beginFrames([0, 1, 2, 3, 4]);
    expect([reading(), buffer.total.used]).to.deep.equal([[0, 1], 2 * FRAME_BYTES]);
    finishFrame(0);
    at(0).release(1);
    beginFrames([0]);
    expect([reading(), buffer.total.used]).to.deep.equal([[1, 2], 2 * FRAME_BYTES]);
  });

  it('gives the next turn to a connection that has sent little, before one that has waited longer', () => {
    beginFrames([0, 1, 2, 3]);
    for (const i of [0, 2]) {
      finishFrame(i);
      at(i).release(1);
    }
    beginFrames([2, 4]);
    finishFrame(1);
    at(1).release(1);
    expect(reading()).to.deep.equal([0, 1, 3, 4]);
  });

  it('keeps reading from a connection that has little in flight while others exhaust the budget', () => {
    at(0).charge(1, 2 * FRAME_BYTES);
    at(0).charge(2, FRAME_BYTES);
    at(1).onPartialFrame(20_000, 1);
    at(1).charge(1, 20_000);
    expect(reading()).to.deep.equal([1, 2, 3, 4]);
  });

  it('reads a large frame although the guaranteed bytes of many connections exceed the budget', () => {
    for (let i = 0; i < 100; i++) connect();
    for (const connection of connections.slice(1)) connection.charge(1, LIMITS.share_bytes_min);
    beginFrames([0]);
    expect(reading()).to.have.length(connections.length);
  });

  it('limits a connection to a quarter of a small buffer, and a user to half', () => {
    createBuffer(16 * MIB);
    const user = new ByteBudget(buffer.userBytes_max);
    const fill = (connection: ConnectionBudget) => {
      for (let correlation = 1; ; correlation++) {
        connection.onPartialFrame(2 * MIB, 1);
        if (connection.isExhausted) return connection.used / MIB;
        finishFrame(connections.indexOf(connection), correlation, 2 * MIB);
      }
    };
    const used = [user, user, user, undefined].map((budget) => fill(connect(undefined, budget)));
    expect(used).to.deep.equal([4, 4, 0, 4]);
  });

  it('takes the turn from slow frames, and reads as many of them as their own buffer holds', () => {
    beginFrames([0, 1, 2, 3]);
    advance(TURN_MS);
    expect(reading()).to.deep.equal([0, 2, 3, 4]);
    finishFrame(0);
    expect(reading()).to.deep.equal([0, 1, 2, 3, 4]);
  });

  it('takes the turn from a client that does not use its reservation', () => {
    for (const i of [0, 1]) at(i).reserve(FRAME_BYTES);
    beginFrames([2]);
    expect(reading()).to.not.include(2);
    advance(TURN_MS);
    expect(reading()).to.include(2);
  });

  it('gives a prompt client many more turns than clients that let theirs run out', () => {
    createBuffer(2 * FRAME_BYTES);
    const turnCounts: number[] = [];
    const granted = new Set<number>();
    for (let i = 0; i < 40; i++) connect((_, reserved) => reserved > 0 && granted.add(i));
    for (const connection of connections) connection.reserve(FRAME_BYTES);
    for (let round = 0; round < 100; round++) {
      const holders = [...granted];
      granted.clear();
      if (holders.includes(0)) at(0).reserve(0);
      advance(TURN_MS);
      for (const i of holders) {
        turnCounts[i] = (turnCounts[i] ?? 0) + 1;
        at(i).reserve(FRAME_BYTES);
      }
    }
    expect(turnCounts[0]).to.be.above(2 * Math.max(...turnCounts.slice(1)));
  });

  it('closes a connection whose frame has stopped arriving while others wait, but not a slow one', () => {
    beginFrames([0, 1, 2, 3]);
    for (let i = 0; i < 4; i++) {
      advance(STALL_MS_MAX / 2);
      beginFrames([0], 2 + i);
    }
    expect(disconnected).to.deep.equal([]);
    advance(STALL_MS_MAX);
    expect([disconnected, reading().includes(1)]).to.deep.equal([[0], true]);
  });

  it('closes a connection whose slow frame fits into no buffer while others wait', () => {
    beginFrames([0, 1, 2, 3], FRAME_BYTES - 1);
    advance(2 * OVERDUE_MS_MAX);
    expect([disconnected, reading().includes(3)]).to.deep.equal([[1], true]);
  });

  it('frees the requests and the partial frames of closed connections', () => {
    at(0).charge(1, 5000);
    beginFrames([0, 1, 2, 3, 4], 100_000);
    advance(TURN_MS);
    expect(usage()).to.not.include(0);
    for (const connection of connections) connection.close();
    expect([...usage(), buffer.total.granted, timers.size]).to.deep.equal([0, 0, 0, 0, 0]);
  });

  it('never pauses clients that reserve, and completes their requests within the budget, in any order of events', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = seededRandom(seed);
      const pick = <T>(items: readonly T[]) => items[random.uint32() % items.length] as T;
      createBuffer(4 * MIB);
      const channels: Channel[] = [];
      let completed = 0;
      for (let i = 0; i < 8; i++) {
        const [calls, toNode, responses, toClient]: [Channel, Channel, Channel, Channel] = [[], [], [], []];
        channels.push(calls, toNode, responses, toClient);
        const reserve = (bytes: number) => toNode.push(() => at(i).reserve(bytes));
        const gate = new RequestGate({ isBlocked: () => false, reserve }, LIMITS.share_bytes_min);
        connect((share, reserved) => toClient.push(() => gate.onCapacity(share, reserved)));
        for (let id = 1; id <= 20; id++) {
          const [flow, bytes] = [pick(['s0', 's1', 'cache_write']), pick([5000, 30_000, 100_000, 900_000])];
          const receive = () => {
            completed++;
            gate.onResponse(id);
            gate.serve();
          };
          const respond = () => {
            at(i).release(id);
            toClient.push(receive);
          };
          const send = () => {
            if (!gate.admit(flow, bytes, send)) return;
            gate.onSent(id, bytes);
            toNode.push(
              () => at(i).onPartialFrame(bytes, 1),
              () => finishFrame(i, id, bytes),
              () => responses.splice(random.uint32() % (responses.length + 1), 0, respond),
            );
          };
          calls.push(send);
        }
        // All clients know their final share before they start.
        for (const channel of channels.filter((_, n) => n % 4 === 3)) for (const event of channel.splice(0)) event();
      }
      for (let busy = channels; busy.length > 0; busy = channels.filter(({ length }) => length > 0)) {
        pick(busy).shift()?.();
        if (reading().length < 8 || buffer.total.used > 6 * MIB) expect.fail(`seed ${seed}: ${reading()}; ${usage()}`);
      }
      expect([completed, buffer.total.used, timers.size], `seed ${seed}`).to.deep.equal([160, 0, 0]);
    }
  });
});
