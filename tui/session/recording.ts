/**
 * What the screen was told, and when: what it showed at any moment follows from that. It is kept in chapters. Each begins with all that the
 * screen knew, so that the oldest can go, and a moment is found without telling everything again.
 */
import { gunzipSync, gzip } from 'node:zlib';
import { redactSecretsInJson } from '../../protocol/secret-text.js';
import { upgradeFaultText } from './faults.js';
import { isTold, reduceScreen, type ScreenAction, type Told } from './reducer.js';
import { emptyScreen, type OutputEntry, type ScreenState, toldOf } from './state.js';
import type { Stamp } from './store.js';
import { lineOf, type Timed, timedIn } from './told-line.js';
import { AUTO } from './view.js';
import { WrappedSecrets } from './wrapped-secrets.js';

/** What a screen remembers: so much time, and so many bytes where a lot is told. */
const REMEMBERED = { ms_max: 600_000, bytes_max: 20 << 20 };
const EVERYTHING = { ms_max: Number.POSITIVE_INFINITY, bytes_max: Number.POSITIVE_INFINITY };
/** Length of a chapter, ms: what has to be told again to find a moment. */
const CHAPTER_MS = 5000;

/** A part of a recording. */
export interface Chapter {
  readonly at: number;
  /** What stood in the output when it began. It is only named by numbers in the first line, because it mostly stands there for long. */
  readonly output: readonly OutputEntry[];
  /** What else the screen knew then, and what it was told from then on, a line each; null once that is packed. */
  lines: string[] | null;
  /** The same by gzip, from soon after its end on. */
  packed: Buffer | null;
  /** What it takes in memory, about. */
  bytes: number;
}

/** What the first line of a chapter says. */
interface Opening extends Stamp {
  readonly known: Omit<ReturnType<typeof toldOf>, 'output'> & { readonly output: readonly number[] };
}

/** The screen just after it was told something. */
interface Moment extends Stamp {
  readonly state: ScreenState;
  /** It was told more than that time goes on. */
  readonly isNews: boolean;
}

/** A recording, which may still go on. */
export class Recording {
  /** The moment at which it opens for whoever gets it: where time stands. null for its end. */
  opens: number | null = null;
  /** The group that nodes and log are shown of then. */
  focus = AUTO;
  readonly wrappedSecrets = new WrappedSecrets();
  readonly #limits: typeof REMEMBERED;
  #chapters: Chapter[] = [];
  #to = 0;
  /** The chapter that was looked into last, told again. */
  #open: { readonly chapter: Chapter; readonly to: number; readonly moments: readonly Moment[] } | null = null;
  #shown: ScreenState | null = null;

  /** `limits`: what goes beyond them is forgotten, the oldest first. */
  constructor(limits = REMEMBERED) {
    this.#limits = limits;
  }

  /** Its chapters, oldest first. */
  get chapters(): readonly Chapter[] {
    return this.#chapters;
  }

  /** The first moment that it has, and the last. */
  get from(): number {
    return this.#chapters[0]?.at ?? 0;
  }
  get to(): number {
    return this.#to;
  }

  /** Adds what a screen is told, and nothing else that happens to it. */
  readonly hear = (before: ScreenState, action: ScreenAction, stamp: Stamp): void => {
    if (isTold(action)) this.add(before, action, stamp);
  };

  /** Adds what a screen is told; `before`: what it knew until then. */
  add(before: ScreenState, told: Told, stamp: Stamp): void {
    if (told.kind === 'output' && told.change.do === 'queued') this.wrappedSecrets.add(told.change.line);
    let chapter = this.#chapters.at(-1);
    if (chapter?.lines == null || stamp.at - chapter.at >= CHAPTER_MS) {
      if (chapter !== undefined) pack(chapter);
      chapter = { at: stamp.at, output: before.output, lines: [], packed: null, bytes: 0 };
      this.#chapters.push(chapter);
      this.#forget(stamp.at);
      write(chapter, this.wrappedSecrets.redact(openingLine(before, stamp)));
    }
    write(chapter, this.wrappedSecrets.redact(lineOf(told, stamp)));
    this.#to = stamp.at;
  }

  /** Adds a chapter that is over. */
  append(chapter: Chapter): void {
    const last = chapter.lines?.slice(1).at(-1);
    this.#chapters.push(chapter);
    this.#to = last === undefined ? chapter.at : timedIn(last).at;
  }

  /** All that the screen knew at a moment. */
  stateAt(at: number): ScreenState {
    if (this.#shown?.now === at) return this.#shown;
    const chapter = this.#chapters.findLast((each) => each.at <= at) ?? this.#chapters[0];
    if (chapter === undefined) return emptyScreen('', false, at);
    const moments = this.#momentsOf(chapter);
    const last = moments.findLast((each) => each.at <= at) ?? (moments[0] as Moment);
    const shown = { ...last.state, now: at, wall: last.wall + at - last.at };
    this.#shown = shown;
    return shown;
  }

  /** When the screen was told something last before a moment (-1), or next after it (1); the moment itself where there is nothing. */
  beside(at: number, way: -1 | 1): number {
    const nth = this.#chapters.findLastIndex((each) => each.at <= at);
    const chapters = way === 1 ? this.#chapters.slice(Math.max(0, nth)) : this.#chapters.slice(0, nth + 1).reverse();
    for (const chapter of chapters) {
      const news = this.#momentsOf(chapter).filter(({ isNews }) => isNews);
      const found = way === 1 ? news.find((each) => each.at > at) : news.findLast((each) => each.at < at);
      if (found !== undefined) return found.at;
    }
    return at;
  }

  /** All that was told. */
  *told(): Generator<Timed, void, undefined> {
    for (const chapter of this.#chapters) for (const line of linesOf(chapter).slice(1)) yield timedIn(line);
  }

  /** What the screen knew when the chapter began, and after each thing that it was told then. */
  #momentsOf(chapter: Chapter): readonly Moment[] {
    const to = chapter === this.#chapters.at(-1) ? this.#to : chapter.at;
    if (this.#open?.chapter === chapter && this.#open.to === to) return this.#open.moments;
    const [first = '', ...told] = linesOf(chapter);
    let moment: Moment = opened(first, chapter.output);
    const moments = [moment];
    for (const line of told) {
      const { told, at, wall } = timedIn(line);
      moment = { at, wall, state: reduceScreen(moment.state, told, { at, wall }), isNews: told.kind !== 'tick' };
      moments.push(moment);
    }
    this.#open = { chapter, to, moments };
    return moments;
  }

  #forget(now: number): void {
    const { ms_max, bytes_max } = this.#limits;
    let bytes = this.#chapters.reduce((sum, chapter) => sum + chapter.bytes, 0);
    while (this.#chapters.length > 2) {
      const [first, second] = this.#chapters as [Chapter, Chapter];
      if (now - second.at < ms_max && bytes <= bytes_max) return;
      bytes -= first.bytes;
      this.#chapters.shift();
    }
  }
}

/** A recording of what was told, in the order of time. It forgets nothing. */
export function recordingOf(title: string, all: Iterable<Timed>): Recording {
  const recording = new Recording(EVERYTHING);
  let state: ScreenState | null = null;
  for (const { told, at, wall } of all) {
    state ??= emptyScreen(title, false, at);
    recording.add(state, told, { at, wall });
    state = reduceScreen(state, told, { at, wall });
  }
  return recording;
}

function openingLine(state: ScreenState, { at, wall }: Stamp): string {
  const opening: Opening = { at, wall, known: { ...toldOf(state), output: state.output.map(({ id }) => id) } };
  return JSON.stringify(opening);
}

function opened(line: string, output: readonly OutputEntry[]): Moment {
  const { at, wall, known } = JSON.parse(line) as Opening;
  // What later versions of the screen know besides is as on one that knows nothing yet.
  const state = { ...emptyScreen(known.title, false, known.now), ...known, output };
  return { at, wall, state: { ...state, faults: upgradeFaultText(state.faults) }, isNews: false };
}

function write(chapter: Chapter, line: string): void {
  chapter.lines?.push(line);
  chapter.bytes += line.length;
}

function linesOf({ lines, packed }: Chapter): readonly string[] {
  return (
    lines ??
    gunzipSync(packed ?? '')
      .toString()
      .split('\n')
      .slice(0, -1)
  );
}

/** The text of lines as a file has it. Everything that is written passes through here, and loses its secrets. */
export function textOf(lines: readonly string[]): string {
  return lines.map((line) => `${redactSecretsInJson(line)}\n`).join('');
}

/** Packs a chapter that is over, beside all that goes on. */
function pack(chapter: Chapter): void {
  const { lines } = chapter;
  if (lines === null) return;
  gzip(textOf(lines), { level: PACK_LEVEL }, (error, packed) => {
    // Without memory for that it stays as it is.
    if (error !== null) return;
    chapter.packed = packed;
    chapter.bytes = packed.length;
    chapter.lines = null;
  });
}

/** Half as large again as the smallest, for a third of the time. */
export const PACK_LEVEL = 3;
