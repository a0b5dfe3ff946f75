/** Encodes a recorded action and its time as one line of JSON. Bytes and dates are encoded as in `toJson`. */
import { tryParseCommand } from '../../commands/parser/index.js';
import type { Reply } from '../../commands/runtime/reply.js';
import { toJson } from '../../syntax/format-value.js';
import type { RecordedAction } from '../state/reducer.js';
import type { OutputEntry } from '../state/screen-state.js';
import type { ActionTime } from '../state/store.js';

export interface TimedAction extends ActionTime {
  readonly action: RecordedAction;
}

/** Encodes an action as JSON. Only command replies need conversion, because they can contain bytes and dates. */
export function encodeAction(action: RecordedAction, { at, wall }: ActionTime): string {
  const encoded = isReplyAction(action) ? { ...action, change: mapReply(action.change, encodeReply) } : action;
  return JSON.stringify([at, wall, encoded]);
}

export function decodeAction(line: string): TimedAction {
  const [at, wall, action] = JSON.parse(line) as [number, number, RecordedAction];
  const decoded = isReplyAction(action) ? { ...action, change: mapReply(action.change, decodeReply) } : action;
  return { at, wall, action: decoded };
}

export const encodeOutputEntry = (entry: OutputEntry): OutputEntry =>
  entry.form === 'done' ? mapReply(entry, encodeReply) : entry;
export const decodeOutputEntry = (entry: OutputEntry): OutputEntry =>
  entry.form === 'done' ? mapReply(entry, decodeReply) : entry;

type ReplyAction = RecordedAction & { readonly kind: 'output'; readonly change: { readonly do: 'replied' } };

function isReplyAction(action: RecordedAction): action is ReplyAction {
  return action.kind === 'output' && action.change.do === 'replied';
}

function mapReply<T extends { readonly reply: Reply }>(holder: T, transform: (reply: Reply) => Reply): T {
  return { ...holder, reply: transform(holder.reply) };
}

function encodeReply({ parsed: _parsed, place: _place, ...reply }: Reply): Reply {
  return { ...reply, result: toJson(reply.result), error: toJson(reply.error) as Reply['error'] };
}

/** Decodes a recorded reply, and parses its command again so that this release can generate the summary text. */
function decodeReply(reply: Reply): Reply {
  const parsed = tryParseCommand(reply.command);
  return { ...reply, ...(parsed === null ? {} : { parsed }), result: fromJson(reply.result) };
}

function fromJson(value: unknown): unknown {
  if (value === null || typeof value !== 'object') return value;
  if (Array.isArray(value)) return value.map(fromJson);
  const entries = Object.entries(value);
  const [[tag, content] = []] = entries;
  if (entries.length === 1 && tag === '$bytes' && typeof content === 'string') return Buffer.from(content, 'base64');
  if (entries.length === 1 && tag === '$date' && isIsoDate(content)) return new Date(content);
  return Object.fromEntries(entries.map(([key, child]) => [key, fromJson(child)]));
}

function isIsoDate(text: unknown): text is string {
  return typeof text === 'string' && new Date(text).toJSON() === text;
}
