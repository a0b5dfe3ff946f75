/** Tests the wait for local nodes that replay their logs. */
import { expect } from 'chai';
import { REPLAY_STALL_MS, waitForReplay } from '../../../../tui/connection/replay-wait.js';
import { FakeCluster, FakeSupervisor, type RecordedRequest } from '../../../support/tui/command-fakes.js';

describe('waiting for the replay of the log', () => {
  type Report = { applied: number; commit?: number; last?: number; starting?: boolean; connected?: boolean };

  /** Each poll takes one second. `report` returns a node's progress in a log of 100 entries. */
  async function wait(report: (poll: number, node: string) => Report, supervisor = new FakeSupervisor(), abortAt = -1) {
    let polls = 0;
    const texts: string[] = [];
    const controller = new AbortController();
    const status = ({ options }: RecordedRequest) => {
      const node = options?.node ?? '';
      const { starting = true, connected = true, ...indexes } = report(polls, node);
      const c = { first: 1, commit: 100, last: 100, voters: ['n1', 'n2', 'n3'], ...indexes };
      const members = c.voters.map((id) => ({ id, connected: connected || id === node }));
      return { node, starting, members, groups: { c } };
    };
    const sleep = async () => {
      if (++polls === abortAt) controller.abort();
    };
    await waitForReplay(new FakeCluster({ status }), supervisor, {
      signal: controller.signal,
      onProgress: (text) => texts.push(text),
      clock: { now: () => polls * 1000, sleep },
    });
    return { polls, texts };
  }

  it('lasts as long as the nodes make progress, and reports it in steps', async () => {
    const { polls, texts } = await wait((poll) => ({ applied: poll }));
    expect([polls, texts.length, texts.at(-1)]).to.deep.equal([100, 10, 'replaying the log of n1, n2 and n3: 90%']);
  });

  it('is not extended by new entries', async () => {
    expect((await wait((poll) => ({ applied: 10 * poll, last: 100 + 10 * poll }))).polls).to.equal(10);
  });

  it('ends if the nodes make no progress', async () => {
    const { polls, texts } = await wait(() => ({ applied: 5 }));
    expect(polls).to.equal(REPLAY_STALL_MS / 1000);
    expect(texts.at(-1)).to.contain('no progress');
  });

  it('ends on cancellation', async () => {
    expect((await wait((poll) => ({ applied: poll }), undefined, 3)).polls).to.equal(3);
  });

  it('does not wait for a minority', async () => {
    expect((await wait((_, node) => ({ applied: 0, starting: node === 'n3' }))).polls).to.equal(0);
  });

  it('waits only briefly for nodes that a partition keeps from committing', async () => {
    expect((await wait(() => ({ applied: 50, commit: 50, connected: false }))).polls).to.equal(2);
  });

  it('waits for disconnected nodes while they have committed entries to apply', async () => {
    expect((await wait((poll) => ({ applied: 10 * poll, connected: false }))).polls).to.equal(10);
  });

  it('does not wait for entries that cannot be committed without a quorum', async () => {
    const supervisor = new FakeSupervisor();
    for (const id of ['n2', 'n3']) supervisor.updateNode(id, { state: 'killed', pid: null });
    expect((await wait(() => ({ applied: 50, commit: 50 }), supervisor)).polls).to.equal(0);
  });
});
