/** What is told of a node that went away, and of one that came back: a sentence that grows with what follows. Pure. */
import { ownValue } from '../../protocol/records.js';
import { formatList } from '../names.js';
import { formatDuration, pluralize } from '../spelling.js';
import { groupsOf } from './groups.js';
import { safetyOf } from './safety.js';
import { isLive, isPartitioned, nodesInOrder } from './selectors.js';
import type { Outage } from './state.js';
import { event, type NewEvent, type NodeView, type ScreenState } from './state.js';

/** What became of outages between two states, if there is anything to tell. */
export function outageEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  return Object.entries(after.outages).flatMap(([id, outage]) => {
    const [old, node] = [ownValue(before.outages, id), ownValue(after.nodes, id)];
    if (old === outage || node === undefined) return [];
    const { at, why, taken, back } = outage;
    const away = old?.taken === taken && old.why === why ? '' : awayText(after, node, outage);
    const gone = { ...event(why === 'stopped' ? 'process' : 'down', away), cause: `away ${id} ${at}`, lasting: true };
    const returned = { ...backEvent(id, outage), cause: `back ${id} ${at}`, lasting: true };
    return [...(away === '' ? [] : [gone]), ...(back === null ? [] : [returned])];
  });
}

function backEvent(id: string, { back, whole }: Outage): NewEvent {
  if (whole === null) return event('up', `${id} is back and catching up`);
  return event('good', `${id} is back and caught up within ${tenths(whole - (back ?? whole))}`);
}

/** `n1 was killed. n2 and n3 took over its 15 groups within 0.1s`. */
function awayText(state: ScreenState, node: NodeView, outage: Outage): string {
  const head = headOf(state, node, outage);
  // Of what goes on where nobody can be heard nothing is known.
  if (head === '' || !nodesInOrder(state).some((one) => isLive(state, one))) return head;
  const { led, taken } = outage;
  const work = led.length === 1 ? 'group' : pluralize(led.length, 'group');
  if (taken !== null) {
    const over = `${formatList(taken.by)} took over its ${work} within ${tenths(taken.ms)}`;
    return taken.by.length === 0 ? head : `${head}. ${over}`;
  }
  const { level, groups } = safetyOf(state);
  if (level === 'lost') return `${head}: ${groups.length} of ${groupsOf(state).length} groups have no quorum`;
  return `${head}. Electing ${led.length === 1 ? 'a new leader' : 'new leaders'} for its ${work}`;
}

/** Rounded up: neither end is known better. */
function tenths(ms: number): string {
  return formatDuration(Math.ceil((ms + 1) / 100) * 100);
}

function headOf(state: ScreenState, node: NodeView, { why }: Outage): string {
  const { id, reason, process } = node;
  switch (why) {
    case 'killed':
      return `${id} was killed`;
    case 'stopped':
      return `${id} was stopped`;
    case 'paused':
      return `${id} was paused`;
    case 'failed':
      return `${id} failed: ${process?.reason || 'process exited unexpectedly'}`;
    case 'silent':
      return `${id} is unresponsive`;
    case 'cut-off':
      return isPartitioned(state, node)
        ? `${id} is isolated by an injected fault`
        : `${id} is isolated from the other nodes`;
    case 'down':
      return `${id} is unreachable${reason === '' ? '' : ` (${reason})`}`;
    // What it comes to says more.
    default:
      return '';
  }
}
