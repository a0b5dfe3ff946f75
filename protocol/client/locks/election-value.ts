/** Converts between a candidate's value and the note of its lock, which is JSON so that lock tools can show it. */
import { ConcordError } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import { LOCK_SERVICE } from '../../schema/services/locks.js';
import { describeThrown } from '../../util/thrown-value.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import type { ElectionLeader } from './election-types.js';

const NOTE_LENGTH_MAX = LOCK_SERVICE.limits.note_length_max.value;
/** The kinds of objects whose content JSON preserves. A Map or a Set, for example, would become `{}`. */
const JSON_OBJECT_TAGS: ReadonlySet<string> = new Set(['[object Object]', '[object Array]', '[object Null]']);

/** @throws ConcordError INVALID or TOO_BIG */
export function encodeCandidateValue(value: unknown): string {
  const note = stringify(value) ?? throwNotJson(`got ${describeValue(value)}`);
  if (note.length <= NOTE_LENGTH_MAX) return note;
  throw new ConcordError(
    'TOO_BIG',
    `the candidate's value has ${note.length} characters as JSON; the maximum is ${NOTE_LENGTH_MAX}. Store larger data in a key, and campaign with the key's name`,
  );
}

export function decodeLeader<Value>(row: ResultOf<'election.leader'>): ElectionLeader<Value> | undefined {
  if (row === null) return undefined;
  const [token, clientId, note] = row;
  return { value: parseNote(note) as Value, token, clientId };
}

function stringify(value: unknown): string | undefined {
  try {
    return JSON.stringify(value, (_, part: unknown) => {
      const isLossy =
        typeof part === 'object'
          ? !JSON_OBJECT_TAGS.has(Object.prototype.toString.call(part))
          : typeof part === 'number' && !Number.isFinite(part);
      return isLossy ? throwNotJson(`it contains ${describeValue(part)}`) : part;
    });
  } catch (error) {
    if (error instanceof ConcordError) throw error;
    return throwNotJson(describeThrown(error).split('\n')[0] ?? '');
  }
}

function throwNotJson(reason: string): never {
  return throwInvalid(`the first argument is the candidate's value, which must be serializable as JSON: ${reason}`);
}

/** The holder of an ordinary lock also counts as a leader, and its note can be any text. */
function parseNote(note: string): unknown {
  try {
    return JSON.parse(note);
  } catch {
    return note;
  }
}
