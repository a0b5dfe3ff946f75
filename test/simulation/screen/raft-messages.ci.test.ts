import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { RAFT_MESSAGE_LIMITS, type RaftMessageReport } from '../../../protocol/schema/raft-messages.js';
import { pollRaftMessages } from '../../../tui/screen/raft-message-poller.js';
import { decodeRecording, encodeRecording } from '../../../tui/screen/recording/recording-file.js';
import { displayedState, timeAfterStep } from '../../../tui/screen/rewind.js';
import { NO_RAFT_MESSAGES, selectTimeline } from '../../../tui/screen/state/raft-messages.js';
import { omitStackTraces } from '../../support/stack-traces.js';
import { stub } from '../../support/stub.js';
import { renderState } from '../../support/tui/rendered-screen.js';
import { panelLines } from '../../support/tui/watched-group.js';
import { SimulatedCluster } from '../cluster/cluster.js';
import { waitForLeader } from '../scenarios/scenario-helpers.js';
import { queueIn } from './ground-truth.js';
import { displayedMessages, MessageTruth } from './message-claims.js';
import { RandomFaults } from './random-faults.js';
import { SimulatedScreen } from './simulated-screen.js';

const GROUP = 's0';
const SEEDS = 3;

/** Opens the Raft panel on a new cluster. `wrap` can change the client through which the panel asks for messages. */
async function openPanel(seed: number, nodeCount = 3, wrap = (client: Cluster) => client, raft = {}) {
  const nodeIds = ['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, nodeCount);
  const cluster = new SimulatedCluster(seed, { nodeIds, shards: 2, raft });
  const truth = new MessageTruth(cluster, GROUP);
  cluster.start(...nodeIds);
  for (const group of cluster.groups) await waitForLeader(cluster, group);
  const client = await cluster.result(cluster.client('screen', { ttl_ms: LIMITS.ttl_ms_max }));
  const screen = new SimulatedScreen(cluster, client, true);
  const { store } = screen;
  pollRaftMessages(async () => wrap(client), store, screen.clock);
  store.dispatch({ kind: 'view', use: 'auto', focus: GROUP });
  store.dispatch({ kind: 'open', panel: 'raft' });
  await cluster.advance(2000);
  return {
    cluster,
    client,
    screen,
    store,
    truth,
    leader: cluster.leaders(GROUP)[0] ?? '',
    queue: client.queue(queueIn(client, GROUP)),
    text: () => displayedMessages(store.get()).join('\n'),
    [Symbol.dispose]: () => truth[Symbol.dispose](),
  };
}

describe("the Raft panel's messages", () => {
  omitStackTraces();

  it('were really sent, with the displayed outcome and order, under random faults', async () => {
    const kinds = new Set<string>();
    for (let seed = 1; seed <= SEEDS; seed++) {
      using panel = await openPanel(seed, seed % 3 === 0 ? 5 : 3);
      const { cluster, store, truth, queue } = panel;
      const faults = new RandomFaults(cluster, null);
      for (let step = 0; step < 4; step++) {
        const change = await cluster.result(faults.applyNext());
        queue.enqueue(step, { timeout_ms: 2000 }).catch(() => {});
        await cluster.advance(4000);
        expect(truth.findFalseRows(store.get()), `seed ${seed} after ${change}\n${panel.text()}`).to.deep.equal([]);
        for (const [, kind = ''] of panel.text().matchAll(/> n\d (\S+(?: reply)?) +term/g)) kinds.add(kind);
      }
    }
    expect([...kinds]).to.include.members(['pre-vote', 'vote', 'append'].flatMap((kind) => [kind, `${kind} reply`]));
  });

  it('include every vote of a failover, and mark the killed leader and its restart as gaps', async () => {
    using panel = await openPanel(1);
    const { cluster, truth, leader, text } = panel;
    const known = truth.events.length;
    cluster.kill(leader);
    await cluster.advance(2000);
    const arrivals = truth.events.slice(known).filter(({ isArrival, name }) => isArrival && name.includes('vote'));
    expect(text().match(/vote.*(granted|refused|ignored)/g), text()).to.have.length(arrivals.length);
    expect(text()).to.match(/vote reply +term 2 granted, n\d is leader/);
    expect(text()).to.match(new RegExp(`> ${leader} pre-vote +term 2 not sent: no connection`));
    expect(text()).to.include(`gap - ${leader}: no report after this`);
    expect(text()).to.match(/gap - n1 n2 n3: not recorded before this$/);
    cluster.start(leader);
    await cluster.advance(3000);
    expect(text()).to.include(`gap - ${leader}: not recorded until here`);
  });

  it('show a transfer of the leadership, and nothing of another group or of an entry', async () => {
    using panel = await openPanel(2);
    const { cluster, client, leader, text, queue, store, truth } = panel;
    await cluster.result(client.queue(queueIn(client, 's1')).enqueue(1));
    await cluster.advance(500);
    expect(text()).not.to.include('append');
    await cluster.result(queue.enqueue('private text'));
    const to = cluster.ids.find((id) => id !== leader);
    await cluster.result(client.admin('transfer', { group: GROUP, to }, { node: leader }));
    await cluster.advance(500);
    expect(text()).to.match(new RegExp(`${leader} > ${to} timeout-now +term 1 accepted, ${to} is candidate`));
    expect(truth.findFalseRows(store.get())).to.deep.equal([]);
    expect(JSON.stringify(store.get().raftMessages)).not.to.include('private');
  });

  it('fold heartbeats into one row, and count down the true timer of a follower that gets none', async () => {
    using panel = await openPanel(3);
    const { cluster, leader, text, store } = panel;
    const [cut = '', other] = cluster.ids.filter((id) => id !== leader);
    expect(text()).to.match(new RegExp(`^heartbeats +${leader} > ${cut} ${other} +term 1 +\\d+ received\\n`));
    expect(text().match(/heartbeat/g)).to.have.length(1);
    cluster.network.block(leader, cut);
    await cluster.advance(300);
    for (let step = 0; step < 4; step++) {
      await cluster.advance(100);
      store.dispatch({ kind: 'tick' });
      const [, seconds] = new RegExp(`${cut} [━╌]+ (\\S+)s`).exec(panelLines(store.get()).join('\n')) ?? [];
      const actual_ms = (cluster.replica(cut, GROUP)?.raft.deadline() ?? 0) - cluster.machine(cut).now;
      expect(Number(seconds) * 1000).to.be.closeTo(actual_ms, 60);
    }
    expect(text()).to.include(`${cut}: none for`);
    await cluster.advance(2000);
    expect(text()).to.match(new RegExp(`${cut} > ${other} pre-vote +term 2 refused: still has a leader`));
    expect(text()).to.match(new RegExp(`${other} > ${cut} pre-vote reply +term 1 refused: still has a leader`));
  });

  it('show missing heartbeats within a second, even if the election timeout is long', async () => {
    using panel = await openPanel(3, 3, undefined, { election_ms: 60_000 });
    const { cluster, leader, text } = panel;
    const [cut = ''] = cluster.ids.filter((id) => id !== leader);
    cluster.network.block(leader, cut);
    await cluster.advance(1000);
    expect(text()).to.include(`${cut}: none for`);
  });

  it('pair an arrival with the append that has its number of entries', () => {
    const append = {
      kind: 'append',
      term: 1,
      index: 5,
      answer: '',
      role: 'follower',
      ownTerm: 1,
      timeout_ms: null,
    } as const;
    const sent = { ...append, event: 'sent', node: 'n1', peer: 'n2', error_ms: 0 } as const;
    const received = { ...append, event: 'received', node: 'n2', peer: 'n1', error_ms: 0 } as const;
    const records = [
      { ...sent, at: 1, count: 1 },
      { ...sent, at: 2, count: 3 },
      { ...received, at: 50, count: 1 },
    ];
    const items = selectTimeline({ ...NO_RAFT_MESSAGES, records });
    expect(items.map(({ record }) => record)).to.deep.equal(records.slice(1));
  });

  it('are searched for at most 30 s per step of a rewind', async () => {
    using panel = await openPanel(1);
    const { cluster, screen, store } = panel;
    await cluster.advance(5000);
    const at = screen.clock.now();
    await cluster.advance(35_000);
    expect(timeAfterStep(store.get(), screen.recording, at, 'message', 1)).to.equal(at + 30_000);
  });

  it('omit the appends of a steady load as one gap per node, so that an election stays visible', async () => {
    using panel = await openPanel(4);
    const { cluster, queue, text } = panel;
    for (let job = 0; job < 300; job++) {
      await cluster.result(queue.enqueue(job));
      await cluster.advance(5);
    }
    const gaps = [...text().matchAll(/gap - (.*): appends omitted/g)].flatMap(([, ids = '']) => ids.split(' '));
    expect(gaps.sort()).to.deep.equal(cluster.ids);
    expect(text().split('\n').length).to.be.below(3 * RAFT_MESSAGE_LIMITS.appends_per_second_max);
  });

  it('mark a gap if the buffer of a node has overflowed', async () => {
    using panel = await openPanel(5);
    const { cluster, client, leader, queue, store, text } = panel;
    store.dispatch({ kind: 'open', panel: null });
    const read = () => cluster.result(client.admin('messages', { group: GROUP }, { node: leader }));
    for (let job = 0; job < RAFT_MESSAGE_LIMITS.records_max / 3; job++) {
      await cluster.result(queue.enqueue(job));
      await read();
      await cluster.advance(100);
    }
    expect(((await read()).value as RaftMessageReport).records).to.have.length(RAFT_MESSAGE_LIMITS.records_max);
    store.dispatch({ kind: 'open', panel: 'raft' });
    await cluster.advance(500);
    expect(text()).to.include(`gap - ${leader}: messages dropped from a full buffer`);
  });

  it('are not recorded once the panel has been closed for longer than the lease', async () => {
    using panel = await openPanel(6);
    const { cluster, queue, store, text } = panel;
    store.dispatch({ kind: 'open', panel: null });
    await cluster.advance(RAFT_MESSAGE_LIMITS.lease_ms + 200);
    await cluster.result(queue.enqueue(1));
    await cluster.advance(200);
    store.dispatch({ kind: 'open', panel: 'raft' });
    await cluster.advance(500);
    expect(text()).not.to.include('append');
    expect(text()).to.include('gap - n1 n2 n3: not recorded until here');
  });

  it('show a node of release 0.10.0 as one gap, and claim no arrival there', async () => {
    const refuse = () => Promise.reject(new ConcordError('UNKNOWN_COMMAND', 'unknown admin request messages'));
    using panel = await openPanel(1, 3, (client) =>
      stub<Cluster>({ admin: (...request) => (request[2]?.node === 'n3' ? refuse() : client.admin(...request)) }),
    );
    await panel.cluster.result(panel.queue.enqueue(1));
    await panel.cluster.advance(12_000);
    expect(panel.text().match(/gap - n3: release too old/g)).to.have.length(1);
    expect(panel.text().match(/> n3 append.*/g)).to.satisfy((rows: string[]) =>
      rows.every((row) => row.endsWith('sent, arrival unknown')),
    );
  });

  it('appear one at a time in the steps of a replay, in both directions', async () => {
    using panel = await openPanel(1);
    const { cluster, screen, store, leader, queue } = panel;
    const startedAt = screen.clock.now();
    await cluster.advance(6000);
    cluster.kill(leader);
    await cluster.advance(7000);
    await cluster.result(queue.enqueue(1));
    await cluster.advance(3000);
    const recording = decodeRecording(encodeRecording(screen.recording), 'test');
    const stateAt = (at: number) => displayedState({ ...store.get(), past: { at, since: 0, log: null } }, recording);
    const countMessages = (lines: string[]) => lines.filter((line) => /^.\d\d\./.test(line)).length;
    const total = countMessages(displayedMessages(store.get()));
    expect(total).to.be.above(8);
    const times = [startedAt];
    for (let count = 1; count <= total; count++) {
      times.push(timeAfterStep(store.get(), recording, times[count - 1] ?? 0, 'message', 1));
      expect(countMessages(displayedMessages(stateAt(times[count] ?? 0)))).to.equal(count);
    }
    for (let count = total; count > 1; count--)
      expect(timeAfterStep(store.get(), recording, times[count] ?? 0, 'message', -1)).to.equal(times[count - 1]);
    const won = times.map(stateAt).find((state) => displayedMessages(state)[1]?.endsWith('is leader'));
    expect(
      panelLines(won ?? store.get())
        .slice(1, 4)
        .join('\n'),
    ).to.match(/LEADER +term 2 │ 1( +1)* +commit/);
    expect(panelLines(won ?? store.get()).join('\n'))
      .to.include(`${leader} unknown`)
      .and.not.to.match(/heartbeats +n\d →/);
    expect(await renderState(stateAt(times[1] ?? 0))).to.include('Left Right messages');
  });
});
