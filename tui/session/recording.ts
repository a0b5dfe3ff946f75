/**
 * What the screen was told, and when: what it showed at any moment follows from that. It is kept in chapters. Each begins with all that the
 * screen knew, so that the oldest can go, and a moment is found without telling everything again.
 */
import { gunzipSync, gzip } from 'node:zlib';
import { redactSecretsInJson } from '../../protocol/secret-text.js';
import { upgradeFaultText } from './faults.js';
import { isRecordedAction, type RecordedAction, reduceScreen, type ScreenAction } from './reducer.js';
import { initialScreenState, type OutputEntry, pickRecordedState, type ScreenState } from './state.js';
import type { ActionTime } from './store.js';
import { decodeAction, encodeAction, type TimedAction } from './told-line.js';
import { AUTO } from './view.js';
import { WrappedSecretDetector } from './wrapped-secrets.js';

/** What a screen remembers: so much time, and so many bytes where a lot is told. */
const DEFAULT_LIMITS = { ms_max: 600_000, bytes_max: 20 << 20 };
const NO_LIMITS = { ms_max: Number.POSITIVE_INFINITY, bytes_max: Number.POSITIVE_INFINITY };
/** Length of a chapter, ms: what has to be told again to find a moment. */
const CHAPTER_MS = 5000;

/** A part of a recording. */
export interface RecordingChapter {
  readonly at: number;
  /** What stood in the output when it began. It is only named by numbers in the first line, because it mostly stands there for long. */
  readonly output: readonly OutputEntry[];
  /** What else the screen knew then, and what it was told from then on, a line each; null once that is packed. */
  lines: string[] | null;
  /** The same by gzip, from soon after its end on. */
  compressed: Buffer | null;
  /** What it takes in memory, about. */
  bytes: number;
}

/** What the first line of a chapter says. */
interface ChapterSnapshot extends ActionTime {
  readonly known: Omit<ReturnType<typeof pickRecordedState>, 'output'> & { readonly output: readonly number[] };
}

/** The screen just after it was told something. */
interface ReplayFrame extends ActionTime {
  readonly state: ScreenState;
  /** It was told more than that time goes on. */
  readonly isUpdate: boolean;
}

/** A recording, which may still go on. */
export class Recording {
  /** The moment at which it opens for whoever gets it: where time stands. null for its end. */
  opensAt: number | null = null;
  /** The group that nodes and log are shown of then. */
  focus = AUTO;
  readonly wrappedSecrets = new WrappedSecretDetector();
  readonly #limits: typeof DEFAULT_LIMITS;
  #chapters: RecordingChapter[] = [];
  #endTime = 0;
  /** The chapter that was looked into last, told again. */
  #replayed: {
    readonly chapter: RecordingChapter;
    readonly to: number;
    readonly frames: readonly ReplayFrame[];
  } | null = null;
  #cachedState: ScreenState | null = null;

  /** `limits`: what goes beyond them is forgotten, the oldest first. */
  constructor(limits = DEFAULT_LIMITS) {
    this.#limits = limits;
  }

  /** Its chapters, oldest first. */
  get chapters(): readonly RecordingChapter[] {
    return this.#chapters;
  }

  /** The first moment that it has, and the last. */
  get startTime(): number {
    return this.#chapters[0]?.at ?? 0;
  }
  get endTime(): number {
    return this.#endTime;
  }

  /** Adds what a screen is told, and nothing else that happens to it. */
  readonly onAction = (before: ScreenState, action: ScreenAction, stamp: ActionTime): void => {
    if (isRecordedAction(action)) this.add(before, action, stamp);
  };

  /** Adds what a screen is told; `before`: what it knew until then. */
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

  /** Adds a chapter that is over. */
  appendChapter(chapter: RecordingChapter): void {
    const last = chapter.lines?.slice(1).at(-1);
    this.#chapters.push(chapter);
    this.#endTime = last === undefined ? chapter.at : decodeAction(last).at;
  }

  /** All that the screen knew at a moment. */
  stateAt(at: number): ScreenState {
    if (this.#cachedState?.now === at) return this.#cachedState;
    const chapter = this.#chapters.findLast((item) => item.at <= at) ?? this.#chapters[0];
    if (chapter === undefined) return initialScreenState('', false, at);
    const frames = this.#replay(chapter);
    const last = frames.findLast((item) => item.at <= at) ?? (frames[0] as ReplayFrame);
    const state = { ...last.state, now: at, wall: last.wall + at - last.at };
    this.#cachedState = state;
    return state;
  }

  /** When the screen was told something last before a moment (-1), or next after it (1); the moment itself where there is nothing. */
  adjacentUpdateTime(at: number, direction: -1 | 1): number {
    const index = this.#chapters.findLastIndex((item) => item.at <= at);
    const chapters =
      direction === 1 ? this.#chapters.slice(Math.max(0, index)) : this.#chapters.slice(0, index + 1).reverse();
    for (const chapter of chapters) {
      const updates = this.#replay(chapter).filter(({ isUpdate }) => isUpdate);
      const found = direction === 1 ? updates.find((item) => item.at > at) : updates.findLast((item) => item.at < at);
      if (found !== undefined) return found.at;
    }
    return at;
  }

  /** All that was told. */
  *actions(): Generator<TimedAction, void, undefined> {
    for (const chapter of this.#chapters) for (const line of readLines(chapter).slice(1)) yield decodeAction(line);
  }

  /** What the screen knew when the chapter began, and after each thing that it was told then. */
  #replay(chapter: RecordingChapter): readonly ReplayFrame[] {
    const to = chapter === this.#chapters.at(-1) ? this.#endTime : chapter.at;
    if (this.#replayed?.chapter === chapter && this.#replayed.to === to) return this.#replayed.frames;
    const [first = '', ...actionLines] = readLines(chapter);
    let frame: ReplayFrame = decodeSnapshot(first, chapter.output);
    const frames = [frame];
    for (const line of actionLines) {
      const { action, at, wall } = decodeAction(line);
      frame = { at, wall, state: reduceScreen(frame.state, action, { at, wall }), isUpdate: action.kind !== 'tick' };
      frames.push(frame);
    }
    this.#replayed = { chapter, to, frames };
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

/** A recording of what was told, in the order of time. It forgets nothing. */
export function buildRecording(title: string, actions: Iterable<TimedAction>): Recording {
  const recording = new Recording(NO_LIMITS);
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
  // What later versions of the screen know besides is as on one that knows nothing yet.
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

/** The text of lines as a file has it. Everything that is written passes through here, and loses its secrets. */
export function toRedactedText(lines: readonly string[]): string {
  return lines.map((line) => `${redactSecretsInJson(line)}\n`).join('');
}

/** Packs a chapter that is over, beside all that goes on. */
function compressChapter(chapter: RecordingChapter): void {
  const { lines } = chapter;
  if (lines === null) return;
  gzip(toRedactedText(lines), { level: GZIP_LEVEL }, (error, compressed) => {
    // Without memory for that it stays as it is.
    if (error !== null) return;
    chapter.compressed = compressed;
    chapter.bytes = compressed.length;
    chapter.lines = null;
  });
}

/** Half as large again as the smallest, for a third of the time. */
export const GZIP_LEVEL = 3;
