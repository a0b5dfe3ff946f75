/** A line of a recording: one thing that the screen was told, and when. Bytes and dates in it are as in `toJson`. */
import { tryParseCommand } from '../grammar/index.js';
import { toJson } from '../grammar/write.js';
import type { Told } from './reducer.js';
import type { Reply } from './reply.js';
import type { OutputEntry } from './state.js';
import type { Stamp } from './store.js';

/** What was told, and when. */
export interface Timed extends Stamp {
  readonly told: Told;
}

/** The line. What nodes push is plain data already; answers to commands hold whatever people keep in the cluster. */
export function lineOf(told: Told, { at, wall }: Stamp): string {
  return JSON.stringify([at, wall, isReply(told) ? { ...told, change: withReply(told.change, plainReply) } : told]);
}

/** What a line says. @throws SyntaxError */
export function timedIn(line: string): Timed {
  const [at, wall, told] = JSON.parse(line) as [number, number, Told];
  return { at, wall, told: isReply(told) ? { ...told, change: withReply(told.change, readReply) } : told };
}

/** An entry of the output as it is written, and as it is read again. */
export const plainEntry = (entry: OutputEntry): OutputEntry =>
  entry.form === 'done' ? withReply(entry, plainReply) : entry;
export const readEntry = (entry: OutputEntry): OutputEntry =>
  entry.form === 'done' ? withReply(entry, readReply) : entry;

type Replied = Told & { readonly kind: 'output'; readonly change: { readonly do: 'replied' } };

function isReply(told: Told): told is Replied {
  return told.kind === 'output' && told.change.do === 'replied';
}

function withReply<T extends { readonly reply: Reply }>(holder: T, change: (reply: Reply) => Reply): T {
  return { ...holder, reply: change(holder.reply) };
}

function plainReply({ parsed: _, ...reply }: Reply): Reply {
  return { ...reply, result: toJson(reply.result), error: toJson(reply.error) as Reply['error'] };
}

/** The command is parsed anew: sentences are made from it, by the words of the Concord that shows them. */
function readReply(reply: Reply): Reply {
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
  return Object.fromEntries(entries.map(([key, inside]) => [key, fromJson(inside)]));
}

function isIsoDate(text: unknown): text is string {
  return typeof text === 'string' && new Date(text).toJSON() === text;
}
