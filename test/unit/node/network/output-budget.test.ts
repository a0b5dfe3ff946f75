/** Tests how the large responses of several connections share the node's limit on unsent output. */
import { expect } from 'chai';
import { LargeResponses } from '../../../../node/network/large-responses.js';
import { LargeValueBudget } from '../../../../node/network/large-value-budget.js';
import { OutputBudget, STALL_MS_MAX } from '../../../../node/network/output-budget.js';
import type { Scheduler } from '../../../../protocol/platform/env.js';
import type { Connection } from '../../../../protocol/wire/connection.js';
import { stub } from '../../../support/stub.js';

const MIB = 1 << 20;
const BUDGET_MIB = 4;

describe('the limit on unsent output', () => {
  let now: number;
  let tasks: { readonly at: number; readonly task: () => void }[];
  let output: OutputBudget;
  /** The name of the reader of each response that was produced, and of each reader that was disconnected. */
  let produced: string;
  let disconnected: string;

  const after = (delay_ms: number, task: () => void) => {
    tasks.push({ at: now + delay_ms, task });
    return { cancel() {} };
  };
  const scheduler = stub<Scheduler>({ now: () => now, after, defer: (task) => void after(0, task) });

  beforeEach(() => {
    [now, tasks, produced, disconnected] = [0, [], '', ''];
    output = new OutputBudget(scheduler, BUDGET_MIB * MIB);
  });

  function advance(ms: number): void {
    for (const end = now + ms; now < end; now += 100) {
      const due = tasks.filter(({ at }) => at <= now);
      tasks = tasks.filter(({ at }) => at > now);
      for (const { task } of due) task();
    }
  }

  /** Connects a reader that requests `count` responses of 1 MiB. */
  function connect(name: string, count: number) {
    const connection = {
      pendingBytes: 0,
      destroy() {
        disconnected += name;
        responses.close();
      },
    };
    const values = new LargeValueBudget(scheduler, 0);
    const responses = new LargeResponses(stub<Connection>(connection), { output, values });
    const setUnsent = (bytes: number) => {
      connection.pendingBytes = bytes;
      responses.resume();
    };
    for (let i = 0; i < count; i++)
      responses.queueLargeResponse((done) => {
        produced += name;
        connection.pendingBytes += MIB;
        done();
      });
    return { responses, setUnsent };
  }

  it('gives freed capacity to the reader that has waited longest', () => {
    const [first] = [...'abcdef'].map((name) => connect(name, 2));
    expect(produced).to.equal('abcd');
    first?.setUnsent(0);
    advance(100);
    expect(produced).to.equal('abcde');
  });

  it('disconnects only the reader that has stalled longest, if another reader waits', () => {
    const [first] = [...'abcde'].map((name) => connect(name, 1));
    advance(STALL_MS_MAX / 2);
    expect(disconnected).to.equal('');
    first?.setUnsent(MIB - 1);
    first?.setUnsent(MIB);
    advance(STALL_MS_MAX);
    expect([disconnected, produced]).to.deep.equal(['b', 'abcde']);
  });

  it('keeps a part of the limit free of readers that have been slow', () => {
    const readers = [...'abcd'].map((name) => connect(name, 5));
    advance(2000);
    for (const reader of readers) reader.setUnsent(0);
    advance(100);
    connect('e', 1);
    expect(produced).to.equal('abcdabce');
  });

  it('keeps stalled readers connected while no other reader waits', () => {
    for (const name of 'abcd') connect(name, 2);
    advance(10 * STALL_MS_MAX);
    expect(disconnected).to.equal('');
  });

  it('disconnects a reader whose small responses far exceed the limit', () => {
    connect('a', 0).setUnsent(2 * BUDGET_MIB * MIB);
    advance(2000);
    expect([disconnected, output.used]).to.deep.equal(['a', 0]);
  });

  it('defers a small delivery only if it would overtake a deferred one', () => {
    const small = Buffer.alloc(1);
    const { responses } = connect('a', 2);
    expect(responses.mustDefer(small, 'delivery')).to.equal(false);
    responses.queueLargeResponse(() => {}, 'delivery');
    expect(responses.mustDefer(small, 'delivery')).to.equal(true);
  });

  it("gives a large delivery its turn among a connection's deferred reads", () => {
    const { responses, setUnsent } = connect('a', 5);
    responses.queueLargeResponse(() => (produced += 'D'), 'delivery');
    setUnsent(0);
    expect(produced).to.match(/^aD/);
  });

  it('releases the share of a closed connection, and produces none of its queued responses', () => {
    connect('a', 3).responses.close();
    expect([produced, output.used]).to.deep.equal(['a', 0]);
  });
});
