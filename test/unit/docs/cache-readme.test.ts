/** Checks the table of cache line transitions in node/docs/design/cache.md against the source. UPDATE=1 rewrites it. */
import { expect } from 'chai';
import { TRANSITIONS, type TransitionAction } from '../../../protocol/coherence/transitions.js';
import type { LineEvent, LineState } from '../../../protocol/schema/services/cache.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

const PAGE_PATH = 'node/docs/design/cache.md';

const EVENT_LABELS: Readonly<Record<LineEvent, string>> = {
  read: 'Local read',
  write: 'Local write',
  share: 'Another cache reads',
  invalidate: 'Another cache writes',
  flush: 'Flush',
  evict: 'Drop (`evict`)',
};
const ACTION_LABELS: Readonly<Record<TransitionAction, string>> = {
  take_s: 'Request a copy from the shard',
  take_x: 'Request ownership before writing',
  hit: 'Serve from memory',
  change: 'Write in memory',
  remember: 'Remember the recall until the grant arrives',
  give: 'Relinquish the cache line',
  write_back: 'Write the value to the shard',
  nothing: '-',
};

function renderTransitionCell(state: LineState, event: LineEvent): string {
  const { does, to } = TRANSITIONS[state][event];
  const isUnchanged = to.length === 1 && to[0] === state;
  const action = does === 'give' && to.includes('S') ? 'Relinquish ownership, keep a copy' : ACTION_LABELS[does];
  const writeBack = does === 'give' && state === 'M' ? ', and write the value back' : '';
  return `${action}${writeBack}${isUnchanged ? '' : ` → ${to.join(' or ')}`}`;
}

function renderTransitionTable(): string {
  const events = Object.keys(EVENT_LABELS) as LineEvent[];
  const rows = (Object.keys(TRANSITIONS) as LineState[]).map(
    (state) => `| ${state} | ${events.map((event) => renderTransitionCell(state, event)).join(' | ')} |`,
  );
  const headers = events.map((event) => EVENT_LABELS[event]);
  return [`| State | ${headers.join(' | ')} |`, `|---|${headers.map(() => '---|').join('')}`, ...rows].join('\n');
}

describe(PAGE_PATH, () => {
  it('shows the cache line transitions that the controller implements', () => {
    const page = readGeneratedPage(PAGE_PATH, 'transitions', renderTransitionTable());
    expect(page).to.equal(replaceSection(page, 'transitions', renderTransitionTable()));
  });
});
