/** Generates the README's screen with the real TUI components, from fixed events and a fake clock. */
import { expect } from 'chai';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';
import { downEvent, groupState, leaderState, localNode, statusEvent, upEvent } from '../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../support/tui/rendered-screen.js';

const NODES = ['n1', 'n2', 'n3'];
const SESSION = 1;
/** The state after the README's commands `enqueue 5` and `acquire deploy`. */
const LEADER_STATE: Partial<NodeState> = {
  queues: [
    {
      name: 'default',
      ready: 1,
      delayed: 0,
      taken: 0,
      dead: 0,
      came: 1,
      left: 0,
      workers: 0,
      clients: [],
      cause: 'no-workers',
    },
  ],
  locks: [
    {
      name: 'deploy',
      mode: 'x',
      held: 1,
      waiting: 0,
      queue: [],
      since_ms: 3000,
      holders: [{ session: SESSION, client: 'cli' }],
    },
  ],
};

function buildStatus(id: string, leader: string, term: number, commit: number) {
  const log = { leader, term, commit, applied: commit, last: commit, since_ms: 0 };
  const group = id === leader ? leaderState(id, log) : groupState(log);
  const reads = id === 'n2' ? 1 : 0;
  const cache = { modified: 0, exclusive: 0, shared: reads, invalid: 0, hits: 0, misses: reads, changes: [] };
  const state = { cluster: 'local', sessions: 1, served: commit, cache };
  return statusEvent(id, { c: group, s0: group }, { ...state, ...(id === leader && LEADER_STATE) });
}

/** Returns the screen after `kill n1`, down to the end of the events panel. */
async function renderFailover(): Promise<string> {
  const screen = new RenderedScreen({ columns: 120, rows: 40, title: 'local' });
  try {
    screen.setProcesses(...NODES.map((id) => localNode(id))).observe(...NODES.map(upEvent));
    screen.setSession({ id: SESSION, state: 'open' }, ['deploy']);
    for (const commit of [1, 3, 4, 4])
      screen.observe(...NODES.map((id) => buildStatus(id, 'n1', 1, commit))).advance(1000);
    screen
      .setProcesses(localNode('n1', 'killed'), localNode('n2'), localNode('n3'))
      .observe(downEvent('n1', 'connection closed'))
      .advance(400)
      .observe(...['n2', 'n3'].map((id) => buildStatus(id, 'n3', 2, 5)))
      .advance(2000);
    return /^.*╭─ events.*?╯/s.exec(await screen.text())?.[0].replace(/ +$/gm, '') ?? '';
  } finally {
    screen.close();
  }
}

describe('README.md', () => {
  it('shows the screen that the TUI draws after a failover', async () => {
    const block = ['```', await renderFailover(), '```'].join('\n');
    for (const text of ['n3 took over', 'default', 'deploy']) expect(block).to.contain(text);
    const page = readGeneratedPage('README.md', 'screen', block);
    expect(page, 'outdated: run `npm run golden`').to.equal(replaceSection(page, 'screen', block));
  });
});
