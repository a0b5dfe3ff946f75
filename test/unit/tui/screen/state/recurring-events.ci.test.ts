/** Tests the events of deadlocks and cache evictions, which a workload can cause constantly. */
import { expect } from 'chai';
import type { CacheEviction, Deadlock, NodeStateDelta } from '../../../../../protocol/schema/node-state.js';
import { eventText } from '../../../../../tui/screen/view/event-panel.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

function createFixture(first: NodeStateDelta = { deadlocks: [], evictions: [] }) {
  const screen = healthyScreen();
  const report = (state: NodeStateDelta) => screen.observe({ kind: 'status', node: 'n1', whole: false, state });
  report(first);
  const texts = () => screen.state.feed.filter(({ occurrences }) => occurrences !== undefined).map(eventText);
  return { screen, report, texts };
}

function deadlock(count: number, victim = 'ben'): Deadlock {
  const cycle = [
    { session: 21, client: victim, owner: 1, lock: 'red', mode: 'x', held: true },
    { session: 20, client: 'ann', owner: 1, lock: 'blue', mode: 's', held: false },
  ] as const;
  return { count, index: 100 + count, cycle, length: 2 };
}

function eviction(key: string, state: CacheEviction['state'], count: number): CacheEviction {
  return { key, state, reason: 'capacity', count };
}

describe('deadlock events', () => {
  it('name the victim and the cycle, once', () => {
    const { report, texts } = createFixture();
    report({ deadlocks: [deadlock(1)] });
    report({ deadlocks: [deadlock(1)] });
    expect(texts()).to.deep.equal([
      'deadlock broken (victim: ben, request rejected): ben waits for red (exclusive) held by ann; ann waits for blue (shared) behind ben',
    ]);
  });

  it('distinguish the owners of one client', () => {
    const { report, texts } = createFixture();
    report({ deadlocks: [deadlock(1, 'ann')] });
    expect(texts()[0]).to.contain('ann (21/1) waits for red (exclusive) held by ann (20/1)');
  });

  it('count the deadlocks that a report omits', () => {
    const { report, texts } = createFixture({ deadlocks: [deadlock(1)] });
    report({ deadlocks: [deadlock(50)] });
    expect(texts()).to.have.lengthOf(1);
    expect(texts()[0]).to.match(/ \(and 48 more\)$/);
  });
});

describe('eviction events', () => {
  it('state whether the value was written back', () => {
    const { report, texts } = createFixture();
    report({ evictions: [eviction('city', 'M', 1)] });
    report({ evictions: [eviction('city', 'M', 1), eviction('seat', 'S', 1)] });
    expect(texts()).to.deep.equal([
      'n1 wrote back and dropped its copy of city (M): cache full',
      'n1 dropped its clean copy of seat (S), no write-back: cache full',
    ]);
  });

  it('ignore the evictions before the first report, and count anew after a restart', () => {
    const { report, texts } = createFixture({ evictions: [eviction('old', 'M', 70)] });
    report({ evictions: [eviction('new', 'M', 2)] });
    expect(texts()).to.deep.equal(['n1 wrote back and dropped its copy of new (M): cache full (and 1 more)']);
  });

  it('mask a session ID in a key', () => {
    const { report, texts } = createFixture();
    report({ evictions: [eviction('sess:abcdefghij', 'M', 1)] });
    expect(texts()[0]).to.contain('sess:abcd***');
  });

  it('are three for a burst of any length', () => {
    const { screen, report, texts } = createFixture();
    for (let i = 1; i <= 100; i++) {
      screen.clock.advance(1000);
      report({ evictions: [eviction(`k${i}`, 'M', i)] });
    }
    expect(texts()).to.have.lengthOf(3);
    expect(texts()[2]).to.equal('n1 wrote back and dropped its copy of k100 (M): cache full (and 97 more)');
  });

  it('do not displace other events if they recur slowly', () => {
    const { screen, report, texts } = createFixture();
    for (let i = 1; i <= 600; i++) {
      screen.clock.advance(6000);
      report({ evictions: [eviction(`k${i}`, 'M', i)] });
    }
    expect(texts()).to.have.lengthOf(10);
    expect(screen.eventTexts()[0]).to.equal('all 2 groups have a leader');
  });
});
