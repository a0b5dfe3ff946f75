/**
 * Tests status pushes: the full state first, then rate-limited deltas, and nothing if only elapsed times have changed.
 */
import assert from 'node:assert';
import { expect } from 'chai';
import {
  PUSH_INTERVAL_MS_MIN,
  type StatusConnection,
  StatusFeed,
} from '../../../../../node/process/monitoring/status-feed.js';
import type { GroupState, NodeState } from '../../../../../protocol/schema/node-state.js';
import type { MessageOf, WireMessage } from '../../../../../protocol/wire/messages.js';

function groupState(change: Partial<GroupState> = {}): GroupState {
  return {
    role: 'follower',
    term: 1,
    leader: 'n2',
    commit: 5,
    applied: 5,
    first: 1,
    last: 5,
    checkpoint: 0,
    repairing: false,
    installing: false,
    installed: null,
    sending: [],
    match: {},
    since_ms: 10,
    voters: ['n1', 'n2', 'n3'],
    learners: [],
    aim: null,
    ...change,
  };
}

const INITIAL_NODE_STATE: NodeState = {
  node: 'n1',
  cluster: 'demo',
  address: '127.0.0.1:7101',
  pid: 1,
  version: '0',
  started_ms: 100,
  leads: 0,
  members: [{ id: 'n1', address: '127.0.0.1:7101', connected: true, leaving: false }],
  shards: 1,
  groups: { c: groupState(), s0: groupState() },
  sessions: 1,
  clients: 1,
  space: 'ok',
  bytes: { log: 1000, base: 0 },
  repair: null,
};

class RecordingSubscriber implements StatusConnection {
  readonly received: MessageOf<'status'>[] = [];

  send(message: WireMessage): void {
    if (message.kind === 'status') this.received.push(message);
  }

  get last(): MessageOf<'status'> | undefined {
    return this.received.at(-1);
  }
}

describe('status feed', () => {
  let state: NodeState;
  let stateReads: number;
  let feed: StatusFeed;
  let subscriber: RecordingSubscriber;
  let now: number;

  beforeEach(() => {
    state = INITIAL_NODE_STATE;
    stateReads = 0;
    now = 0;
    feed = new StatusFeed(() => {
      stateReads++;
      return state;
    });
    subscriber = new RecordingSubscriber();
    feed.subscribe(subscriber, PUSH_INTERVAL_MS_MIN);
    feed.onIterationEnd(now);
  });

  /** Applies a state change, and ends a loop iteration `ms` later. */
  function change(to: Partial<NodeState>, ms = PUSH_INTERVAL_MS_MIN): void {
    state = { ...state, ...to };
    feed.markChanged();
    now += ms;
    feed.onIterationEnd(now);
  }

  it('sends the full state first', () => {
    expect(subscriber.received).to.deep.equal([
      { kind: 'status', sequence: 1, whole: true, state: INITIAL_NODE_STATE },
    ]);
  });

  it('sends only changed fields and changed Raft groups after the first push', () => {
    const s0 = groupState({ commit: 6, since_ms: 300 });
    change({ sessions: 2, groups: { c: groupState({ since_ms: 300 }), s0 } });
    expect(subscriber.last).to.deep.equal({
      kind: 'status',
      sequence: 2,
      whole: false,
      state: { sessions: 2, groups: { s0 } },
    });
    change({ sessions: 3 });
    expect(subscriber.last).to.deep.equal({ kind: 'status', sequence: 3, whole: false, state: { sessions: 3 } });
  });

  it('reports a removed replica once as null, and sends its full state when it returns', () => {
    const { c = groupState() } = INITIAL_NODE_STATE.groups;
    change({ groups: { c } });
    expect(subscriber.last?.state).to.deep.equal({ groups: { s0: null } });
    change({ sessions: 2 });
    expect(subscriber.last?.state).to.deep.equal({ sessions: 2 });
    change({ groups: INITIAL_NODE_STATE.groups });
    expect(subscriber.last?.state).to.deep.equal({ groups: { s0: INITIAL_NODE_STATE.groups['s0'] } });
  });

  it('reports once that a start, a refusal of data or a lack of space has ended', () => {
    const stored = { queue_bytes: 1, key_bytes: 2, file_bytes: 3, largest_queues: [{ name: 'mail', bytes: 1 }] };
    change({ starting: true, refused: ['files'], stored, pressure: { stopped: ['s0'], dropped: 7 } });
    state = INITIAL_NODE_STATE;
    change({});
    expect(subscriber.last?.state).to.deep.equal({
      starting: false,
      refused: [],
      stored: { queue_bytes: 0, key_bytes: 0, file_bytes: 0, largest_queues: [] },
      pressure: { stopped: [], dropped: 0 },
    });
    change({ sessions: 2 });
    expect(subscriber.last?.state).to.deep.equal({ sessions: 2 });
  });

  it('sends nothing if only elapsed times have changed', () => {
    change({ started_ms: 5000, groups: { c: groupState({ since_ms: 5000 }), s0: groupState({ since_ms: 5000 }) } });
    expect(subscriber.received).to.have.length(1);
    expect(feed.deadline()).to.equal(Number.POSITIVE_INFINITY);
  });

  it("does not read the node's state while nothing has changed", () => {
    for (let later = 1000; later < 10_000; later += 1000) feed.onIterationEnd(later);
    expect(stateReads).to.equal(1);
  });

  it('waits for the push interval, and then sends the latest state', () => {
    change({ sessions: 2 }, 10);
    change({ sessions: 3 }, 10);
    expect(subscriber.received).to.have.length(1);
    expect(feed.deadline()).to.equal(PUSH_INTERVAL_MS_MIN);
    feed.onIterationEnd(PUSH_INTERVAL_MS_MIN);
    expect(subscriber.last?.state).to.deep.equal({ sessions: 3 });
    expect(feed.deadline()).to.equal(Number.POSITIVE_INFINITY);
  });

  it('sends nothing if a change is reverted within the push interval', () => {
    change({ sessions: 2 }, 10);
    change({ sessions: 1 }, 200);
    expect(subscriber.received).to.have.length(1);
  });

  it('raises a requested interval to the minimum push interval', () => {
    feed.subscribe(subscriber, 1);
    feed.onIterationEnd(now);
    change({ sessions: 7 }, 1);
    expect(subscriber.last?.whole).to.equal(true);
    expect(feed.deadline()).to.equal(now - 1 + PUSH_INTERVAL_MS_MIN);
  });

  it('sends each subscriber its own unseen changes at its own interval', () => {
    const slow = new RecordingSubscriber();
    feed.subscribe(slow, 1000);
    feed.onIterationEnd(now);
    change({ sessions: 2 });
    change({ clients: 5 });
    expect(subscriber.received.map((message) => message.state)).to.deep.equal([
      INITIAL_NODE_STATE,
      { sessions: 2 },
      { clients: 5 },
    ]);
    expect(slow.received).to.have.length(1);
    feed.onIterationEnd(1000);
    expect(slow.last?.state).to.deep.equal({ sessions: 2, clients: 5 });
  });

  it('does no work for an up-to-date subscriber while another subscriber waits for its interval', () => {
    feed.subscribe(new RecordingSubscriber(), 1000);
    feed.onIterationEnd(now);
    change({ sessions: 2 });
    // From here on, only the slow subscriber has pending changes.
    expect(feed.deadline()).to.equal(1000);
    const before = stateReads;
    feed.onIterationEnd(now + 500);
    expect(stateReads).to.equal(before);
  });

  it('restarts with the full state if a client subscribes again', () => {
    change({ sessions: 2 });
    feed.subscribe(subscriber, PUSH_INTERVAL_MS_MIN);
    feed.onIterationEnd(now);
    expect(subscriber.last).to.deep.include({ sequence: 1, whole: true });
    expect(subscriber.last?.state).to.have.all.keys(Object.keys(INITIAL_NODE_STATE));
  });

  it('reports an exception thrown during a push, and sends the missed changes with the next push', () => {
    const failures: unknown[] = [];
    const bug = new Error('a bug');
    let isBroken = false;
    const watcher = { send: (message: WireMessage) => (isBroken ? assert.fail(bug) : subscriber.send(message)) };
    feed = new StatusFeed(
      () => state,
      (error) => failures.push(error),
    );
    feed.subscribe(watcher, PUSH_INTERVAL_MS_MIN);
    feed.onIterationEnd(now);
    isBroken = true;
    change({ sessions: 9 });
    isBroken = false;
    change({});
    expect(failures).to.deep.equal([bug]);
    expect(subscriber.last).to.include({ sequence: 2 });
    expect(subscriber.last?.state).to.include({ sessions: 9 });
  });

  it('stops pushing after a subscription with interval 0 or an unsubscribe', () => {
    const other = new RecordingSubscriber();
    feed.subscribe(other, PUSH_INTERVAL_MS_MIN);
    feed.onIterationEnd(now);
    feed.subscribe(subscriber, 0);
    feed.unsubscribe(other);
    change({ sessions: 9 });
    expect([subscriber.received.length, other.received.length]).to.deep.equal([1, 1]);
    expect(feed.deadline()).to.equal(Number.POSITIVE_INFINITY);
  });
});
