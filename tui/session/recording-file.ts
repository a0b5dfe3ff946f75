/**
 * The file of a recording: lines of JSON, packed by gzip. The first one says what it is; then come chapters, each with what the screen knew when it
 * began and the lines of what it was told; the last one is `{"end":true}`. tui/README.md describes it for others.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { ConcordError } from '../../protocol/errors.js';
import { tryOr } from '../control-flow.js';
import { type Chapter, PACK_LEVEL, Recording, textOf } from './recording.js';
import type { OutputEntry } from './state.js';
import { plainEntry, readEntry } from './told-line.js';

/** Of the format. One that only has more in it keeps its number. */
const VERSION = 1;
/** More than ten busy minutes of 64 nodes: what unpacks to more is no recording. */
const TEXT_BYTES_MAX = 500 << 20;
const GZIP = Buffer.from([0x1f, 0x8b]);
const END = '{"end":true}';

/** The first line. */
interface Head {
  /** The version of the format. */
  readonly recording: number;
  /** The moment at which it opens; null for its last one. */
  readonly opens: number | null;
  /** The group that nodes and log are shown of then, or "auto". */
  readonly focus: string;
}

/** The bytes of the file. */
export function fileOf({ opens, focus, chapters, wrappedSecrets }: Recording): Buffer {
  const head: Head = { recording: VERSION, opens, focus };
  const written = new Map<number, OutputEntry>();
  const parts: Buffer[] = [gzipSync(textOf([JSON.stringify(head)]))];
  for (const { output, lines, packed } of chapters) {
    const fresh = output.filter((entry) => written.get(entry.id) !== entry);
    for (const entry of fresh) written.set(entry.id, entry);
    // Files of gzip one behind the other are one file.
    if (fresh.length > 0)
      parts.push(
        gzipSync(textOf(fresh.map((entry) => wrappedSecrets.redact(JSON.stringify({ entry: plainEntry(entry) }))))),
      );
    parts.push(packed ?? gzipSync(textOf(lines ?? []), { level: PACK_LEVEL }));
  }
  return Buffer.concat([...parts, gzipSync(textOf([END]))]);
}

/** The recording in the bytes of the file `name`. @throws ConcordError LOCAL_FILE that says why there is none to be shown */
export function recordingIn(bytes: Buffer, name: string): Recording {
  const lines = unpacked(bytes, name).split('\n');
  const { opens, focus } = headIn(lines[0] ?? '', name);
  if (lines.at(-2) !== END) throw cutOff(name);
  const recording = new Recording();
  recording.opens = opens;
  recording.focus = focus;
  try {
    for (const chapter of chaptersIn(lines.slice(1, -2))) recording.append(chapter);
    // What is at its end is needed to go through it.
    recording.stateAt(recording.to);
  } catch {
    throw unfit(name, 'is corrupt');
  }
  if (recording.chapters.length === 0) throw unfit(name, 'is an empty recording');
  return recording;
}

/** @throws SyntaxError, TypeError when a line says something else than it should */
function* chaptersIn(lines: readonly string[]): Generator<Chapter, void, undefined> {
  const entries = new Map<number, OutputEntry>();
  let chapter: Chapter | null = null;
  for (const line of lines) {
    if (line.startsWith('[')) {
      chapter?.lines?.push(line);
      continue;
    }
    const { entry, at, known } = JSON.parse(line) as {
      readonly entry?: OutputEntry;
      readonly at: number;
      readonly known: { readonly output: readonly number[] };
    };
    if (entry !== undefined) {
      entries.set(entry.id, readEntry(entry));
      continue;
    }
    if (chapter !== null) yield chapter;
    const output = known.output.flatMap((id) => entries.get(id) ?? []);
    chapter = { at, output, lines: [line], packed: null, bytes: 0 };
  }
  if (chapter !== null) yield chapter;
}

function unpacked(bytes: Buffer, name: string): string {
  if (!bytes.subarray(0, GZIP.length).equals(GZIP)) throw unfit(name, 'is not a Concord recording');
  try {
    return gunzipSync(bytes, { maxOutputLength: TEXT_BYTES_MAX }).toString();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'Z_BUF_ERROR') throw cutOff(name);
    throw unfit(
      name,
      code === 'ERR_BUFFER_TOO_LARGE'
        ? `is too large for a recording: it unpacks to more than ${TEXT_BYTES_MAX >> 20} MiB`
        : 'is corrupt',
    );
  }
}

function headIn(line: string, name: string): Head {
  const head = line.startsWith('{"recording":') ? tryOr(() => JSON.parse(line) as Head, null) : null;
  if (head === null) throw unfit(name, 'is not a Concord recording');
  if (head.recording <= VERSION) return head;
  const known = `this release reads up to version ${VERSION}. Upgrade Concord to replay it`;
  throw unfit(name, `uses recording format version ${head.recording}, but ${known}`);
}

function cutOff(name: string): ConcordError {
  return unfit(name, 'is truncated: copy the file again');
}

function unfit(name: string, why: string): ConcordError {
  return new ConcordError('LOCAL_FILE', `${name} ${why}`);
}
