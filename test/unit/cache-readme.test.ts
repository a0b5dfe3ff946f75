/** Checks the table of cache line transitions in node/docs/design/cache.md against the source. UPDATE=1 rewrites it. */
import { expect } from 'chai';
import { TRANSITIONS, type TransitionAction } from '../../protocol/client/cache/transitions.js';
import type { LineEvent, LineState } from '../../protocol/services/cache.js';
import { pageWith, withPart } from './page.js';

const PAGE = 'node/docs/design/cache.md';

const EVENTS: Readonly<Record<LineEvent, string>> = {
  read: 'Local read',
  write: 'Local write',
  share: 'Another cache reads',
  invalidate: 'Another cache writes',
  flush: 'Flush',
  evict: 'Eviction',
};
const DEEDS: Readonly<Record<TransitionAction, string>> = {
  take_s: 'Request a copy from the shard',
  take_x: 'Request ownership before writing',
  hit: 'Serve from memory',
  change: 'Write in memory',
  remember: 'Remember the recall until the grant arrives',
  give: 'Relinquish the cache line',
  write_back: 'Write the value to the shard',
  nothing: '-',
};

function cell(state: LineState, event: LineEvent): string {
  const { does, to } = TRANSITIONS[state][event];
  const stays = to.length === 1 && to[0] === state;
  const action = does === 'give' && to.includes('S') ? 'Relinquish ownership, keep a copy' : DEEDS[does];
  const writeBack = does === 'give' && state === 'M' ? ', and write the value back' : '';
  return `${action}${writeBack}${stays ? '' : ` → ${to.join(' or ')}`}`;
}

function table(): string {
  const events = Object.keys(EVENTS) as LineEvent[];
  const rows = (Object.keys(TRANSITIONS) as LineState[]).map(
    (state) => `| ${state} | ${events.map((event) => cell(state, event)).join(' | ')} |`,
  );
  const heads = events.map((event) => EVENTS[event]);
  return [`| State | ${heads.join(' | ')} |`, `|---|${heads.map(() => '---|').join('')}`, ...rows].join('\n');
}

describe(PAGE, () => {
  it('shows the cache line transitions that the controller implements', () => {
    const page = pageWith(PAGE, 'transitions', table());
    expect(page).to.equal(withPart(page, 'transitions', table()));
  });
});
