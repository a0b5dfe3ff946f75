/** Defines a mutation: a known bug, expressed as text replacements in a copy of the source. */
import type { WorkloadName } from '../simulation/seed-config.js';

/** A text replacement in one source file. `before` must occur exactly once in the file. */
export interface SourceEdit {
  /** The path of the source file, relative to the project root. */
  readonly file: string;
  /** The text to replace. It can span several lines. */
  readonly before: string;
  readonly after: string;
}

/** A specific test that catches a mutation whose trigger is too rare in random simulator runs. */
export interface DirectedTest {
  readonly file: string;
  /** The test's title, exactly as written in the test file. */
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
  /** The simulator workload to run, if no other workload can expose the bug. */
  readonly workload?: WorkloadName;
  /** If set, this test must fail for the mutation, and no simulator seeds are run. */
  readonly test?: DirectedTest;
}

export function countOccurrences(text: string, substring: string): number {
  return text.split(substring).length - 1;
}

/** Returns `text` with the edit applied. @throws Error unless the text to replace occurs exactly once */
export function applyEdit(text: string, { file, before, after }: SourceEdit): string {
  const count = countOccurrences(text, before);
  if (count !== 1)
    throw new Error(`the text to replace occurs ${count} times in ${file}, expected once: ${firstLine(before)}`);
  // Pass a function, because `$` has a special meaning in a replacement string.
  return text.replace(before, () => after);
}

function firstLine(text: string): string {
  return text.trim().split('\n')[0] ?? '';
}
