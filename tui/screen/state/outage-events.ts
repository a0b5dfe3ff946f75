/** Builds the events for a node's outage and recovery. An event gains detail as the outage develops. Pure. */
import { ownValue } from '../../../protocol/util/records.js';
import { formatDuration, pluralize } from '../../format/format.js';
import { formatList } from '../../syntax/names.js';
import { PROCESS_OUTAGE_CAUSES } from './outages.js';
import { createEvent, type NewEvent, type NodeView, type Outage, type ScreenState } from './screen-state.js';

export function outageEvents(before: ScreenState, after: ScreenState): NewEvent[] {
  return Object.entries(after.outages).flatMap(([id, outage]) => {
    const [last, node] = [ownValue(before.outages, id), ownValue(after.nodes, id)];
    if (node === undefined || last === outage) return [];
    const { at, why, back } = outage;
    // No event has reported such a node as absent, so none reports its return.
    if (why === 'connecting' || why === 'starting') return [];
    const old = last?.at === at ? last : undefined;
    const text = describeOutage(id, outage);
    const isNews = text !== '' && (old === undefined || describeOutage(id, old) !== text);
    return [
      ...(isNews ? [{ ...absenceEvent(outage, text), cause: `away ${id} ${at}`, lasting: true }] : []),
      ...(old?.why === why ? furtherFaultEvents(node, old, outage) : []),
      ...(back === null ? [] : [{ ...recoveryEvent(id, outage), cause: `back ${id} ${at}`, lasting: true }]),
    ];
  });
}

function absenceEvent({ why }: Outage, text: string): NewEvent {
  return createEvent(why === 'stopped' ? 'process' : 'down', text);
}

/** Reports what happens to a node that is already absent, as when a paused or isolated node is killed. */
function furtherFaultEvents({ id, process, reason }: NodeView, old: Outage, outage: Outage): NewEvent[] {
  const { latestCause: why = outage.why } = outage;
  const { latestCause: previous = why } = old;
  if (why === previous || !(PROCESS_OUTAGE_CAUSES.has(why) || previous === 'cut-off')) return [];
  const fault = { ...outage, why, reason: why === 'failed' ? (process?.reason ?? '') : reason };
  const text = describeCause(id, fault);
  return text === '' ? [] : [{ ...absenceEvent(fault, text), lasting: true }];
}

function recoveryEvent(id: string, { back, whole }: Outage): NewEvent {
  if (whole === null) return createEvent('up', `${id} is back and catching up`);
  return createEvent('good', `${id} is back and caught up within ${formatDurationRoundedUp(whole - (back ?? whole))}`);
}

/** Returns, for example, `n1 was killed. n2 and n3 took over its 15 groups within 0.1s`. */
function describeOutage(id: string, outage: Outage): string {
  const cause = describeCause(id, outage);
  const { led, taken, isFailoverBlocked } = outage;
  if (cause === '' || led.length === 0) return cause;
  // The election that ends an outage without a quorum is no failover. That outage has its own events.
  if (isFailoverBlocked || taken?.by.length === 0) return `${cause}. It led ${pluralize(led.length, 'group')}`;
  const groupsText = led.length === 1 ? 'group' : pluralize(led.length, 'group');
  if (taken === null)
    return `${cause}. Electing ${led.length === 1 ? 'a new leader' : 'new leaders'} for its ${groupsText}`;
  const durationText = taken.ms === null ? '' : ` within ${formatDurationRoundedUp(taken.ms)}`;
  return `${cause}. ${formatList(taken.by)} took over its ${groupsText}${durationText}`;
}

/** Formats a duration rounded up to 0.1 s, which is the precision of the times that the TUI observes. */
export function formatDurationRoundedUp(ms: number): string {
  return formatDuration(Math.ceil((ms + 1) / 100) * 100);
}

function describeCause(id: string, { why, isInjected, isUnreachable, reason = '' }: Outage): string {
  switch (why) {
    case 'killed':
      return `${id} was killed`;
    case 'stopped':
      return `${id} was stopped`;
    case 'paused':
      return `${id} was paused`;
    case 'failed':
      return `${id} failed: ${reason || 'process exited unexpectedly'}`;
    case 'silent':
      return `${id} is unresponsive`;
    case 'cut-off':
      return isInjected ? `${id} is isolated by an injected fault` : `${id} is isolated from the other nodes`;
    case 'down':
      return `${isUnreachable ? `${id} is unreachable` : `this client has no connection to ${id}`}${reason === '' ? '' : ` (${reason})`}`;
    // A transitional process state, such as stopping, gets no event. The final state that follows gets one.
    default:
      return '';
  }
}
