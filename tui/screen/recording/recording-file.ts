/**
 * Reads and writes recording files, which are gzipped JSON Lines. `ms` is a monotonic time, and `date` Unix time in ms.
 *
 * - `{"recording":1,"opens":ms,"focus":"auto"}` is the first line: the format version, the moment at which the replay
 *   opens (null for the end), and the selected Raft group.
 * - `{"entry":...}` is an output entry with its `id`: a command line and its response.
 * - `{"at":ms,"wall":date,"known":...}` is the complete state of the TUI, every 5 s. A reader can start at any of them.
 * - `[ms, date, update]` is one update. One of kind `observation` holds an event of the library's `cluster.observe`.
 * - `{"end":true}` is the last line. A file without it is truncated.
 */
import { readFileSync } from 'node:fs';
import { gunzipSync, gzipSync } from 'node:zlib';
import { ConcordError } from '../../../protocol/errors.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { tryOr } from '../../platform/control-flow.js';
import type { OutputEntry } from '../state/screen-state.js';
import { decodeOutputEntry, encodeOutputEntry } from './action-codec.js';
import { GZIP_LEVEL, Recording, type RecordingChapter, toRedactedText } from './recording.js';

/** The version of the recording file format. Adding fields does not require a new version. */
export const FORMAT_VERSION = 1;
/** Maximum decompressed size of a recording. Ten minutes of a busy 64-node cluster need less. */
const DECOMPRESSED_BYTES_MAX = 500 << 20;
const GZIP_MAGIC = Buffer.from([0x1f, 0x8b]);
const END_LINE = '{"end":true}';

interface RecordingHeader {
  readonly recording: number;
  /** The time at which the replay opens; null for the end of the recording. */
  readonly opens: number | null;
  /** The Raft group that is initially focused, or "auto". */
  readonly focus: string;
}

export function encodeRecording({ opensAt, focus, chapters, wrappedSecrets }: Recording): Buffer {
  const header: RecordingHeader = { recording: FORMAT_VERSION, opens: opensAt, focus };
  const written = new Map<number, OutputEntry>();
  const parts: Buffer[] = [gzipSync(toRedactedText([JSON.stringify(header)]))];
  for (const { output, lines, compressed } of chapters) {
    const newEntries = output.filter((entry) => written.get(entry.id) !== entry);
    for (const entry of newEntries) written.set(entry.id, entry);
    // Concatenated gzip streams form a valid gzip file.
    if (newEntries.length > 0)
      parts.push(
        gzipSync(
          toRedactedText(
            newEntries.map((entry) => wrappedSecrets.redact(JSON.stringify({ entry: encodeOutputEntry(entry) }))),
          ),
        ),
      );
    parts.push(compressed ?? gzipSync(toRedactedText(lines ?? []), { level: GZIP_LEVEL }));
  }
  return Buffer.concat([...parts, gzipSync(toRedactedText([END_LINE]))]);
}

/** @throws ConcordError LOCAL_FILE, naming the file `name`, if the bytes are not a usable recording */
export function decodeRecording(bytes: Buffer, name: string): Recording {
  const lines = decompress(bytes, name).split('\n');
  const { opens, focus } = parseHeader(lines[0] ?? '', name);
  if (lines.at(-2) !== END_LINE) throw truncatedError(name);
  const recording = new Recording();
  recording.opensAt = opens;
  recording.focus = focus;
  try {
    for (const chapter of parseChapters(lines.slice(1, -2))) recording.appendChapter(chapter);
    // Check that the final state can be rebuilt, because the replay needs it.
    recording.stateAt(recording.endTime);
  } catch {
    throw fileError(name, 'is corrupt');
  }
  if (recording.chapters.length === 0) throw fileError(name, 'is an empty recording');
  return recording;
}

function* parseChapters(lines: readonly string[]): Generator<RecordingChapter, void, undefined> {
  const entries = new Map<number, OutputEntry>();
  let chapter: RecordingChapter | null = null;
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
      entries.set(entry.id, decodeOutputEntry(entry));
      continue;
    }
    if (chapter !== null) yield chapter;
    const output = known.output.flatMap((id) => entries.get(id) ?? []);
    chapter = { at, output, lines: [line], compressed: null, bytes: 0 };
  }
  if (chapter !== null) yield chapter;
}

function decompress(bytes: Buffer, name: string): string {
  if (!bytes.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC)) throw fileError(name, 'is not a Concord recording');
  try {
    return gunzipSync(bytes, { maxOutputLength: DECOMPRESSED_BYTES_MAX }).toString();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'Z_BUF_ERROR') throw truncatedError(name);
    throw fileError(
      name,
      code === 'ERR_BUFFER_TOO_LARGE'
        ? `is too large for a recording: it unpacks to more than ${DECOMPRESSED_BYTES_MAX >> 20} MiB`
        : 'is corrupt',
    );
  }
}

function parseHeader(line: string, name: string): RecordingHeader {
  const header = line.startsWith('{"recording":') ? tryOr(() => JSON.parse(line) as RecordingHeader, null) : null;
  if (header === null) throw fileError(name, 'is not a Concord recording');
  if (header.recording <= FORMAT_VERSION) return header;
  const advice = `this release reads up to version ${FORMAT_VERSION}. Upgrade Concord to replay it`;
  throw fileError(name, `uses recording format version ${header.recording}, but ${advice}`);
}

function truncatedError(name: string): ConcordError {
  return fileError(name, 'is truncated: copy the file again');
}

function fileError(name: string, reason: string): ConcordError {
  return new ConcordError('LOCAL_FILE', `${name} ${reason}`);
}

/** @throws ConcordError if the file cannot be read, or is not a complete recording */
export function readRecording(file: string): Recording {
  let bytes: Buffer;
  try {
    bytes = readFileSync(file);
  } catch (error) {
    throw new ConcordError('LOCAL_FILE', `cannot read ${file}: ${describeSystemError(error)}`);
  }
  return decodeRecording(bytes, file);
}
