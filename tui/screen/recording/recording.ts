/**
 * Records the TUI's actions with timestamps, from which any past screen state can be rebuilt. Each chapter starts with
 * a state snapshot, so that old chapters can be dropped and seeking replays only one chapter.
 */
import { gunzipSync, gzip } from 'node:zlib';
import { redactSecretsInJson } from '../../../protocol/secrets/secret-text.js';
import { AUTO_SELECTION } from '../../connection/selection.js';
import { upgradeFaultText } from '../../health/fault-text.js';
import { redactAbsentTexts } from '../../syntax/absent-flag.js';
import { QUORUM_CAUSE } from '../state/quorum-events.js';
import { isRecordedAction, type RecordedAction, reduceScreen, type ScreenAction } from '../state/reducer.js';
import { initialScreenState, type OutputEntry, pickRecordedState, type ScreenState } from '../state/screen-state.js';
import type { ActionTime } from '../state/store.js';
import { decodeAction, encodeAction, type TimedAction } from './action-codec.js';
import { WrappedSecretDetector } from './wrapped-secrets.js';

const DEFAULT_LIMITS = { ms_max: 600_000, bytes_max: 20 << 20 };
const NO_RECORDING_LIMITS = { ms_max: Number.POSITIVE_INFINITY, bytes_max: Number.POSITIVE_INFINITY };
/** The duration of a chapter, which bounds how much a seek must replay. */
const CHAPTER_MS = 5000;

/** A section of a recording: a state snapshot and the actions that follow it. */
export interface RecordingChapter {
  readonly at: number;
  /** The output at the start of the chapter. The snapshot lists only entry IDs, because entries are long-lived. */
  readonly output: readonly OutputEntry[];
  /** The state snapshot and then one line per action; null once the chapter is compressed. */
  lines: string[] | null;
  /** The gzipped lines, set soon after the chapter ends. */
  compressed: Buffer | null;
  bytes: number;
}

interface ChapterSnapshot extends ActionTime {
  readonly known: Omit<ReturnType<typeof pickRecordedState>, 'output'> & { readonly output: readonly number[] };
}

/** The screen state just after an action. */
interface ReplayFrame extends ActionTime {
  readonly state: ScreenState;
  /** False for a clock tick and for the snapshot that starts a chapter. */
  readonly isUpdate: boolean;
}

export class Recording {
  /** The time at which a replay opens: the current rewind position, or null for the end. */
  opensAt: number | null = null;
  focus = AUTO_SELECTION;
  readonly wrappedSecrets = new WrappedSecretDetector();
  readonly #limits: typeof DEFAULT_LIMITS;
  #chapters: RecordingChapter[] = [];
  #endTime = 0;
  #lastReplayCache: {
    readonly chapter: RecordingChapter;
    readonly to: number;
    readonly frames: readonly ReplayFrame[];
  } | null = null;
  #cachedState: ScreenState | null = null;

  /** The oldest chapters are dropped when the recording exceeds `limits`. */
  constructor(limits = DEFAULT_LIMITS) {
    this.#limits = limits;
  }

  get chapters(): readonly RecordingChapter[] {
    return this.#chapters;
  }

  get startTime(): number {
    return this.#chapters[0]?.at ?? 0;
  }
  get endTime(): number {
    return this.#endTime;
  }

  /** Records an action, unless it is only a UI action such as scrolling. */
  readonly onAction = (before: ScreenState, action: ScreenAction, stamp: ActionTime): void => {
    if (isRecordedAction(action)) this.add(before, action, stamp);
  };

  add(before: ScreenState, action: RecordedAction, stamp: ActionTime): void {
    if (action.kind === 'output' && action.change.do === 'queued') this.wrappedSecrets.add(action.change.line);
    let chapter = this.#chapters.at(-1);
    if (chapter?.lines == null || stamp.at - chapter.at >= CHAPTER_MS) {
      if (chapter !== undefined) compressChapter(chapter);
      chapter = { at: stamp.at, output: before.output, lines: [], compressed: null, bytes: 0 };
      this.#chapters.push(chapter);
      this.#evictOldChapters(stamp.at);
      appendLine(chapter, this.wrappedSecrets.redact(encodeSnapshot(before, stamp)));
    }
    appendLine(chapter, this.wrappedSecrets.redact(encodeAction(action, stamp)));
    this.#endTime = stamp.at;
  }

  appendChapter(chapter: RecordingChapter): void {
    this.#addQuorumHistory(chapter);
    const last = chapter.lines?.slice(1).at(-1);
    this.#chapters.push(chapter);
    this.#endTime = last === undefined ? chapter.at : decodeAction(last).at;
  }

  stateAt(at: number): ScreenState {
    if (this.#cachedState?.now === at) return this.#cachedState;
    const chapter = this.#chapters.findLast((item) => item.at <= at) ?? this.#chapters[0];
    if (chapter === undefined) return initialScreenState('', false, at);
    const frames = this.#replayChapter(chapter);
    const last = frames.findLast((item) => item.at <= at) ?? (frames[0] as ReplayFrame);
    const state = { ...last.state, now: at, wall: last.wall + at - last.at };
    this.#cachedState = state;
    return state;
  }

  /** Returns the time of the update before (-1) or after (1) the time `at`, or `at` itself if there is none. */
  adjacentUpdateTime(at: number, direction: -1 | 1): number {
    const index = this.#chapters.findLastIndex((item) => item.at <= at);
    const chapters =
      direction === 1 ? this.#chapters.slice(Math.max(0, index)) : this.#chapters.slice(0, index + 1).reverse();
    for (const chapter of chapters) {
      const updates = this.#replayChapter(chapter).filter(({ isUpdate }) => isUpdate);
      const found = direction === 1 ? updates.find((item) => item.at > at) : updates.findLast((item) => item.at < at);
      if (found !== undefined) return found.at;
    }
    return at;
  }

  /** Yields the actions that are later than the time `after`. */
  *actions(after = Number.NEGATIVE_INFINITY): Generator<TimedAction, void, undefined> {
    const first = this.#chapters.findLastIndex(({ at }) => at <= after);
    for (const chapter of this.#chapters.slice(Math.max(0, first)))
      for (const line of readLines(chapter).slice(1)) {
        const timed = decodeAction(line);
        if (timed.at > after) yield timed;
      }
  }

  /**
   * Up to release 0.8.0, a snapshot has no events of lost quorums. Derives them by replaying the previous chapter, if
   * a node was absent or cut off in it.
   */
  #addQuorumHistory({ lines }: RecordingChapter): void {
    const previous = this.#chapters.at(-1);
    if (previous === undefined || lines?.[0] === undefined || lines[0].includes('"quorumLoss":')) return;
    const snapshot = JSON.parse(lines[0]) as ChapterSnapshot;
    const { state: start } = decodeSnapshot(readLines(previous)[0] ?? '', []);
    const { state: end } = decodeSnapshot(lines[0], []);
    const isDisturbed = ({ outages, partition, quorumLoss }: ScreenState) =>
      Object.keys(outages).length > 0 || partition !== '' || quorumLoss !== null;
    const replayed = [start, end].some(isDisturbed) ? this.#replayChapter(previous).at(-1)?.state : undefined;
    const { feed, quorumLoss } = replayed ?? start;
    const added = feed.filter(({ cause, ends = cause }) => ends === QUORUM_CAUSE);
    const merged = [...end.feed, ...added].sort((a, b) => a.at - b.at);
    lines[0] = JSON.stringify({ ...snapshot, known: { ...snapshot.known, feed: merged, quorumLoss } });
  }

  /** Replays a chapter, and returns its initial state and the state after each action. */
  #replayChapter(chapter: RecordingChapter): readonly ReplayFrame[] {
    const to = chapter === this.#chapters.at(-1) ? this.#endTime : chapter.at;
    if (this.#lastReplayCache?.chapter === chapter && this.#lastReplayCache.to === to)
      return this.#lastReplayCache.frames;
    const [first = '', ...actionLines] = readLines(chapter);
    let frame: ReplayFrame = decodeSnapshot(first, chapter.output);
    const frames = [frame];
    for (const line of actionLines) {
      const { action, at, wall } = decodeAction(line);
      frame = { at, wall, state: reduceScreen(frame.state, action, { at, wall }), isUpdate: action.kind !== 'tick' };
      frames.push(frame);
    }
    this.#lastReplayCache = { chapter, to, frames };
    return frames;
  }

  #evictOldChapters(now: number): void {
    const { ms_max, bytes_max } = this.#limits;
    let bytes = this.#chapters.reduce((sum, chapter) => sum + chapter.bytes, 0);
    while (this.#chapters.length > 2) {
      const [first, second] = this.#chapters as [RecordingChapter, RecordingChapter];
      if (now - second.at < ms_max && bytes <= bytes_max) return;
      bytes -= first.bytes;
      this.#chapters.shift();
    }
  }
}

/** Builds a recording, without size limits, from actions in chronological order. */
export function buildRecording(title: string, actions: Iterable<TimedAction>): Recording {
  const recording = new Recording(NO_RECORDING_LIMITS);
  let state: ScreenState | null = null;
  for (const { action, at, wall } of actions) {
    state ??= initialScreenState(title, false, at);
    recording.add(state, action, { at, wall });
    state = reduceScreen(state, action, { at, wall });
  }
  return recording;
}

function encodeSnapshot(state: ScreenState, { at, wall }: ActionTime): string {
  const snapshot: ChapterSnapshot = {
    at,
    wall,
    known: { ...pickRecordedState(state), output: state.output.map(({ id }) => id) },
  };
  return JSON.stringify(snapshot);
}

function decodeSnapshot(line: string, output: readonly OutputEntry[]): ReplayFrame {
  const { at, wall, known } = JSON.parse(line) as ChapterSnapshot;
  // State fields that were added after the recording was made get their initial values.
  const state = { ...initialScreenState(known.title, false, known.now), ...known, output };
  return { at, wall, state: { ...state, faults: upgradeFaultText(state.faults) }, isUpdate: false };
}

function appendLine(chapter: RecordingChapter, line: string): void {
  chapter.lines?.push(line);
  chapter.bytes += line.length;
}

function readLines({ lines, compressed }: RecordingChapter): readonly string[] {
  return (
    lines ??
    gunzipSync(compressed ?? '')
      .toString()
      .split('\n')
      .slice(0, -1)
  );
}

/** Joins lines for storage and redacts secrets. Everything that is written to a recording passes through here. */
export function toRedactedText(lines: readonly string[]): string {
  return lines.map((line) => `${redactSecretsInJson(redactSearches(line))}\n`).join('');
}

/** Redacts the texts of `compact --absent`, which the name of a finding or a syntax error can also contain. */
function redactSearches(json: string): string {
  if (redactAbsentTexts(json) === json) return json;
  return JSON.stringify(JSON.parse(json), (key, value) => {
    if (key === 'error' && value?.code === 'USAGE') return { ...value, message: 'REDACTED', hint: '', details: {} };
    if (key === 'found' && Array.isArray(value)) return null;
    return typeof value === 'string' && (key === 'line' || key === 'command') ? redactAbsentTexts(value) : value;
  });
}

/** Compresses a finished chapter in the background. */
function compressChapter(chapter: RecordingChapter): void {
  const { lines } = chapter;
  if (lines === null) return;
  gzip(toRedactedText(lines), { level: GZIP_LEVEL }, (error, compressed) => {
    // If compression runs out of memory, the chapter stays uncompressed.
    if (error !== null) return;
    chapter.compressed = compressed;
    chapter.bytes = compressed.length;
    chapter.lines = null;
  });
}

/** The gzip level of recordings. Output is 50 % larger than at the best level, but takes a third of the time. */
export const GZIP_LEVEL = 3;
