/** Tests how the TUI and `doctor` present lost `memory` writes, evicted keys, loads and delayed erasures. */
import { expect } from 'chai';
import type { CacheLoss, NodeState, NodeStateDelta } from '../../../../../protocol/schema/node-state.js';
import type { MemberStatus } from '../../../../../tui/health/cluster-status.js';
import { selectKeysWithLoads } from '../../../../../tui/screen/state/cache-keys.js';
import { cacheLossEvents } from '../../../../../tui/screen/state/cache-loss-events.js';
import { deriveEvictions } from '../../../../../tui/screen/state/eviction-events.js';
import { CACHE_PANEL } from '../../../../../tui/screen/view/cache-panel.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { diagnoseCluster } from '../../../../../tui/tools/doctor/findings.js';
import { nodeState } from '../../../../support/tui/command-fakes.js';
import { downEvent } from '../../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const loss = (group: string, keys: string[], fields: Partial<CacheLoss> = {}): CacheLoss => ({
  group,
  at: 0,
  count: keys.length,
  keys,
  since_start: true,
  ...fields,
});

function createScreen() {
  const screen = healthyScreen();
  const report = (node: string, state: NodeStateDelta) => {
    const before = screen.state;
    screen.observe({ kind: 'status', node, whole: false, state });
    return cacheLossEvents(before, screen.state).map(({ text }) => text.split(':')[0]);
  };
  return { screen, report };
}

function findingsOf(state: Partial<NodeState>): string[] {
  const diagnose = (fields: Partial<NodeState>) => {
    const members = ['n1', 'n2'].map(
      (id): MemberStatus => ({ id, address: '', condition: 'up', reason: '', state: nodeState(id, fields) }),
    );
    return diagnoseCluster({ cluster: '', members, groups: [] }, new Map()).map(({ what }) => what);
  };
  const others = diagnose({});
  return diagnose(state).filter((what) => !others.includes(what));
}

describe('a loss of `memory` writes', () => {
  it('is one event for all replicas and shards, which a restart does not repeat', () => {
    const { report } = createScreen();
    for (const node of ['n1', 'n2']) report(node, { cache_losses: [] });
    const cache_losses = [loss('s0', ['a']), loss('s1', ['b', 'c', 'd'], { count: 7 })];
    expect(report('n1', { cache_losses })).to.eql(['8 keys may have lost writes (a, b, c and 5 more)']);
    expect(report('n2', { cache_losses })).to.eql([]);
    for (const node of ['n1', 'n2']) report(node, { cache_losses: [] });
    expect(report('n1', { cache_losses: [loss('s0', ['a'], { since_start: false })] })).to.eql([]);
  });

  it('is no event if it happened long before the TUI connected', () => {
    const { screen, report } = createScreen();
    expect(report('n1', { cache_losses: [loss('s0', ['a'], { at: screen.state.wall - 600_000 })] })).to.eql([]);
    expect(report('n2', { cache_losses: [loss('s1', ['b'], { at: screen.state.wall })] })).to.have.lengthOf(1);
  });

  it('is one finding of `doctor`, which covers the latest failure', () => {
    const findings = findingsOf({ cache_losses: [loss('s0', ['old']), loss('s1', ['a'], { at: 60_000 })] });
    expect(findings).to.have.lengthOf(1);
    expect(findings[0]).to.contain('1 key may have lost writes (a) at 1970-01-01T00:01:00Z');
  });
});

describe('a delayed erasure', () => {
  it('is a finding of `doctor` with its cause', () => {
    expect(findingsOf({ erasure_delay: { since_ms: 5000, error: 'disk full' } })[0]).to.match(
      /^n1 has not .*disk full$/,
    );
  });

  it('is a finding of `doctor` if it is overdue without an error', () => {
    expect(findingsOf({ erasure_delay: { since_ms: 120_000, error: null } })).to.eql(
      ['n1', 'n2'].map((id) => `${id} has not erased the contents of a file that was purged 2m 00s ago`),
    );
  });
});

describe('evicted keys', () => {
  it('are one event per report, which counts them', () => {
    const report = (count: number) => ({
      evictions: [],
      evictable: { keys: 1, keys_max: 9, bytes: 1, bytes_max: 9, evictions: 900, latest: { key: 'page', count } },
    });
    expect(deriveEvictions(report(5), report(5))).to.eql([]);
    expect(deriveEvictions(report(5), report(45))).to.have.lengthOf(1);
    expect(deriveEvictions(report(5), report(45))[0]).to.include({
      text: 'evicted (deleted) key page: over budget',
      occurrences: 40,
    });
  });
});

describe('the cache panel without a quorum', () => {
  const theme = createTheme({ ascii: true, colour: false });
  const counts = { modified: 0, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0 };

  function rowsAfterFailureOf(...ids: string[]): string[] {
    const { screen, report } = createScreen();
    const changes = [{ key: 'city', state: 'M', cause: 'write', version: 1, since_ms: 0 } as const];
    const longest = [{ key: 'report', session: 7, client: 'web-1', since_ms: 1000, waiting: 2 }];
    const evictable = { keys: 1, keys_max: 9, bytes: 1, bytes_max: 9, evictions: 0 };
    report('n1', { evictable, cache: { ...counts, changes, loads: { keys: 1, waiting: 2, longest } } });
    const members = ['n1', 'n2', 'n3'].map((id) => ({ id, address: '', connected: id === 'n3', leaving: false }));
    report('n3', { members });
    screen.observe(...ids.map((id) => downEvent(id, 'connection refused'))).advance(60_000);
    const rows = CACHE_PANEL.renderTable(screen.state, { width: 120, offset: 0, rows: 9 }, theme);
    return rows.map((row) => rowText(row, theme).replace(/ +/g, ' '));
  }

  for (const ids of [
    ['n1', 'n2'],
    ['n1', 'n2', 'n3'],
  ])
    it(`marks the rows of failed nodes as last known after the failure of ${ids.join(', ')}`, () => {
      const [budget, _header, load, key] = rowsAfterFailureOf(...ids);
      expect(budget).to.match(/^evictable.* last known$/);
      expect(load).to.match(/^report .* web-1 for 1(\.0)?s, 2 waiting last known$/);
      expect(key).to.match(/^city [^M]* written by n1 last known$/);
    });
});

describe('a load in the cache panel', () => {
  it('ages between two reports', () => {
    const { screen, report } = createScreen();
    const longest = [{ key: 'report', session: 7, client: 'web-1', since_ms: 1000, waiting: 2 }];
    const counts = { modified: 0, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0 };
    report('n1', { cache: { ...counts, changes: [], loads: { keys: 1, waiting: 2, longest } } });
    const [view] = selectKeysWithLoads({ ...screen.state, now: screen.state.now + 500 });
    expect(view?.load).to.eql({ client: 'web-1', session: 7, age_ms: 1500, waiters: 2 });
  });
});
