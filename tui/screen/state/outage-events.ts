/** Builds the events for a node's outage and recovery. Each event's text is updated as the outage develops. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { formatDuration, pluralize } from '../../format/format.js';
import { formatList } from '../../syntax/names.js';
import { selectSafety } from './cluster-safety.js';
import { selectGroups } from './group-summaries.js';
import { outageCauseOf } from './outages.js';
import { createEvent, type NewEvent, type NodeView, type Outage, type ScreenState } from './screen-state.js';
import { isLive, isReachedByPeers, sortedNodes } from './selectors.js';

export function outageEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  return Object.entries(after.outages).flatMap(([id, outage]) => {
    const [old, node] = [ownValue(before.outages, id), ownValue(after.nodes, id)];
    if (node === undefined) return [];
    const { at, why, taken, back } = outage;
    // No event has reported such a node as absent, so none reports its return.
    if (why === 'connecting' || why === 'starting') return [];
    const cause = `away ${id} ${at}`;
    const hasChanged = old?.taken !== taken || old.why !== why;
    const outageText = hasChanged ? describeOutage(after, node, outage) : reviseOutageText(after, node, outage, cause);
    const downEvent = {
      ...createEvent(why === 'stopped' ? 'process' : 'down', outageText),
      cause,
      lasting: true,
    };
    const upEvent = { ...recoveryEvent(id, outage), cause: `back ${id} ${at}`, lasting: true };
    return [...(outageText === '' ? [] : [downEvent]), ...(back === null || old === outage ? [] : [upEvent])];
  });
}

/** The other nodes' reports about an outage arrive within this time. */
const OUTAGE_SETTLE_MS = 5000;

/** Returns the new text of an outage's event if the outage still develops and its text is outdated; otherwise ''. */
function reviseOutageText(state: ScreenState, node: NodeView, outage: Outage, cause: string): string {
  const isSettled = outage.taken !== null && state.now - outage.at >= OUTAGE_SETTLE_MS;
  if (isSettled || outageCauseOf(state, node) !== outage.why) return '';
  const logged = state.feed.findLast((event) => event.cause === cause);
  const text = describeOutage(state, node, outage);
  return logged === undefined || logged.text === text ? '' : text;
}

function recoveryEvent(id: string, { back, whole }: Outage): NewEvent {
  if (whole === null) return createEvent('up', `${id} is back and catching up`);
  return createEvent('good', `${id} is back and caught up within ${formatDurationRoundedUp(whole - (back ?? whole))}`);
}

/** Returns, for example, `n1 was killed. n2 and n3 took over its 15 groups within 0.1s`. */
function describeOutage(state: ScreenState, node: NodeView, outage: Outage): string {
  const cause = describeCause(state, node, outage);
  // Without a live node, nothing is known about the failover.
  if (cause === '' || !sortedNodes(state).some((other) => isLive(state, other))) return cause;
  const { led, taken } = outage;
  const groupsText = led.length === 1 ? 'group' : pluralize(led.length, 'group');
  if (taken !== null) {
    const durationText = taken.ms === null ? '' : ` within ${formatDurationRoundedUp(taken.ms)}`;
    const failoverText = `${formatList(taken.by)} took over its ${groupsText}${durationText}`;
    return taken.by.length === 0 ? cause : `${cause}. ${failoverText}`;
  }
  const { level, groups } = selectSafety(state);
  if (level === 'lost') return `${cause}: ${groups.length} of ${selectGroups(state).length} groups have no quorum`;
  return `${cause}. Electing ${led.length === 1 ? 'a new leader' : 'new leaders'} for its ${groupsText}`;
}

/** Formats a duration rounded up to 0.1 s, which is the precision of the times that the TUI observes. */
function formatDurationRoundedUp(ms: number): string {
  return formatDuration(Math.ceil((ms + 1) / 100) * 100);
}

function isKnownToRun(state: ScreenState, { id, process }: NodeView): boolean {
  return process?.state === 'running' || isReachedByPeers(state, id);
}

function describeCause(state: ScreenState, node: NodeView, { why, isInjected, reason = node.reason }: Outage): string {
  const { id, process } = node;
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
      return isInjected ? `${id} is isolated by an injected fault` : `${id} is isolated from the other nodes`;
    case 'down':
      return `${isKnownToRun(state, node) ? `this client has no connection to ${id}` : `${id} is unreachable`}${reason === '' ? '' : ` (${reason})`}`;
    // A transitional process state, such as stopping, gets no event. The final state that follows gets one.
    default:
      return '';
  }
}
