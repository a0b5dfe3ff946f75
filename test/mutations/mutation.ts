/** Defines a mutation: a known bug, expressed as text replacements in the source. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { WorkloadName } from '../simulation/seeds/seed-config.js';

/** A text replacement in one source file. `before` must occur exactly once in the file. */
export interface SourceEdit {
  /** The path of the source file, relative to the project root. */
  readonly file: string;
  /** The text to replace. It can span several lines. */
  readonly before: string;
  readonly after: string;
}

/** A test that catches a mutation. Unlike a seed, it keeps doing so after unrelated changes to the source. */
export interface DirectedTest {
  readonly file: string;
  /** The test's title as written in the test file, or a constant part of a generated title. */
  readonly title: string;
}

/** A realistic bug to inject. The mutated source must still compile, and must violate a guarantee or an invariant. */
export interface Mutation {
  /** A unique name in kebab-case. */
  readonly name: string;
  /** A description of the bug and its consequence. */
  readonly description: string;
  /** Where the bug is known from: the Raft paper or thesis, a public bug of another system, or analysis of Concord. */
  readonly source: string;
  readonly edits: readonly SourceEdit[];
  readonly caughtBy: Detector;
}

/** A simulator run that catches a mutation. */
export interface DetectingSeed {
  /** The seed to try first. If a further seed catches the mutation, `npm run mutations -- --save` writes it here. */
  readonly seed: number;
  readonly workload: WorkloadName;
}

/** The seed or test that must pass on the unchanged source, and fail with the mutation. */
export type Detector = DetectingSeed | DirectedTest;

export function isSeed(detector: Detector): detector is DetectingSeed {
  return 'seed' in detector;
}

export function describeDetector(detector: Detector): string {
  return isSeed(detector) ? `${detector.workload} seed ${detector.seed}` : `${detector.file}: "${detector.title}"`;
}

/** Returns the new text of each edited file, keyed by its path relative to `root`. @throws Error if an edit fails */
export function applyEdits(root: string, edits: readonly SourceEdit[]): Map<string, string> {
  const texts = new Map<string, string>();
  for (const edit of edits)
    texts.set(edit.file, applyEdit(texts.get(edit.file) ?? readFileSync(join(root, edit.file), 'utf8'), edit));
  return texts;
}

export function countOccurrences(text: string, substring: string): number {
  return text.split(substring).length - 1;
}

/** Returns `text` with the edit applied. @throws Error unless the text to replace occurs exactly once */
function applyEdit(text: string, { file, before, after }: SourceEdit): string {
  const count = countOccurrences(text, before);
  if (count !== 1)
    throw new Error(`the text to replace occurs ${count} times in ${file}, expected once: ${firstLine(before)}`);
  // Pass a function, because `$` has a special meaning in a replacement string.
  return text.replace(before, () => after);
}

function firstLine(text: string): string {
  return text.trim().split('\n')[0] ?? '';
}
