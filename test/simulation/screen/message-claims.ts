/** Compares the messages in the Raft panel with those that the simulated nodes have really sent and received. */
import { decodeEntryBatch } from '../../../node/raft/entry-batch.js';
import { MultiRaft } from '../../../node/raft/multi-raft.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import { selectNodeLogs } from '../../../tui/screen/state/raft-logs.js';
import { selectTimeline } from '../../../tui/screen/state/raft-messages.js';
import type { ScreenState } from '../../../tui/screen/state/screen-state.js';
import { messageRows } from '../../../tui/screen/view/raft-message-rows.js';
import { rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import type { SimulatedCluster } from '../cluster/cluster.js';

const theme = createTheme({ ascii: true, colour: false });
const MESSAGE_ROW = /^([ ~])\d\d\.\d{3} (n\d) > (n\d) (\S+(?: reply)?) +(?:term (\d+) +)?(.*)$/;
/** A timeline moves each item slightly, to give it a time of its own. */
const ROUNDING_MS = 0.1;

interface RealEvent {
  readonly isArrival: boolean;
  /** The sender, receiver, kind and term, as in `n1 n2 vote 3`. */
  readonly name: string;
  /** How the outcome must begin, if the message arrived and was not refused. */
  readonly content: string;
  readonly at: number;
}

export function displayedMessages(state: ScreenState): string[] {
  return messageRows(state, selectNodeLogs(state), theme).map((row) => rowText(row, theme));
}

/** Observes the network and the consensus cores, without the nodes' own recorder. */
export class MessageTruth implements Disposable {
  readonly events: RealEvent[] = [];
  readonly #receive = MultiRaft.prototype.receive;

  constructor(cluster: SimulatedCluster, group: string) {
    const add = (isArrival: boolean, from: string, to: string, message: WireMessage) => {
      const [kind, term, content] = describeMessage(message, group) ?? [];
      if (content !== undefined)
        this.events.push({ isArrival, name: `${from} ${to} ${kind} ${term}`, content, at: cluster.time.now() });
    };
    cluster.network.onFrameInFlight = (from, to, body) => add(false, from, to, decodeMessage(body));
    const receive = this.#receive;
    MultiRaft.prototype.receive = function (from, message, now) {
      add(true, from, this.self, message);
      receive.call(this, from, message, now);
    };
  }

  [Symbol.dispose](): void {
    MultiRaft.prototype.receive = this.#receive;
  }

  /** Returns the displayed rows that have no real counterpart, or that claim a wrong order, with the reason. */
  findFalseRows(state: ScreenState): string[] {
    const rows = displayedMessages(state).filter((row) => MESSAGE_ROW.test(row));
    const records = selectTimeline(state.raftMessages).flatMap(({ record }) => (record.event === 'gap' ? [] : record));
    const unused = new Set(this.events);
    const failures = rows.length === records.length ? [] : [`${rows.length} rows for ${records.length} messages`];
    let previous: RealEvent | undefined;
    for (const [index, row] of rows.reverse().entries()) {
      const [, mark, from, to, kind, term, outcome = ''] = MESSAGE_ROW.exec(row) ?? [];
      const { at = 0, error_ms = 0 } = records[index] ?? {};
      const isArrival = !/^(not )?sent/.test(outcome);
      const isRefusal = !kind?.endsWith('reply') && /^(refused:|ignored)/.test(outcome);
      const real = unused
        .values()
        .find(
          (event) =>
            event.name === `${from} ${to} ${kind} ${term}` &&
            event.isArrival === isArrival &&
            Math.abs(event.at - at) <= error_ms + ROUNDING_MS &&
            (!isArrival || isRefusal || outcome.split(/[,:]/)[0] === event.content),
        );
      if (outcome.startsWith('not sent')) {
        previous = undefined;
        continue;
      }
      if (real === undefined) failures.push(`never happened: ${row}`);
      else {
        unused.delete(real);
        if (mark === ' ' && previous !== undefined && real.at < previous.at) failures.push(`wrong order: ${row}`);
        if (isArrival && /vote$/.test(kind ?? '') && !this.#hasAnswered(real, outcome))
          failures.push(`wrong answer: ${row}`);
      }
      previous = real;
    }
    return failures;
  }

  /** A voter can crash or lose its link before it replies, but its reply must not contradict the displayed outcome. */
  #hasAnswered(request: RealEvent, outcome: string): boolean {
    const [from, to, kind] = request.name.split(' ');
    const next = this.events
      .slice(this.events.indexOf(request) + 1)
      .find(({ name, isArrival }) =>
        name.startsWith(isArrival ? `${from} ${to} ${kind} ` : `${to} ${from} ${kind} reply`),
      );
    return next === undefined || next.isArrival || outcome.startsWith('ignored') || outcome.startsWith(next.content);
  }
}

function describeMessage(message: WireMessage, group: string): [string, number | undefined, string] | undefined {
  if ('group' in message && message.group !== group) return undefined;
  switch (message.kind) {
    case 'vote_request':
      return [message.pre ? 'pre-vote' : 'vote', message.term, 'granted'];
    case 'vote_reply':
      return [message.pre ? 'pre-vote reply' : 'vote reply', message.term, message.granted ? 'granted' : 'refused'];
    case 'append': {
      const batches = message.runs.map(decodeEntryBatch);
      const [first, count] = [batches[0]?.first ?? 0, batches.reduce((sum, batch) => sum + batch.count, 0)];
      const entries = count === 1 ? `entry ${first}` : `entries ${first}-${first + count - 1}`;
      return ['append', message.term, count === 0 ? `matches at ${message.previousIndex}` : entries];
    }
    case 'append_reply':
      return ['append reply', message.term, message.rejected ? 'refused' : `has up to ${message.match}`];
    case 'timeout_now':
      return ['timeout-now', message.term, 'accepted'];
    case 'heartbeat':
      return ['heartbeat', message.groups.find(([id]) => id === group)?.[1], 'accepted'];
    case 'heartbeat_reply':
      return ['heartbeat reply', message.strays.find(([id]) => id === group)?.[1], 'refused'];
    default:
      return undefined;
  }
}
