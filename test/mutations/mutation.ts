/** What a mutation is: a known mistake as texts that are replaced in a copy of the source. */

/** A text that stands exactly once in a file of the source, and what takes its place. */
export interface SourceEdit {
  /** Path from the root of the project. */
  readonly file: string;
  /** May span lines. */
  readonly before: string;
  readonly after: string;
}

/** A test of a simulated cluster: what leads up to its moment is too rare among seeds. */
export interface DirectedTest {
  readonly file: string;
  /** As it stands in the file. */
  readonly title: string;
}

/** A mistake that somebody has made, or nearly. The program still compiles and breaks a promise or an invariant. */
export interface Mutation {
  /** In kebab-case. No two are the same. */
  readonly name: string;
  /** What was got wrong, and what it endangers. */
  readonly description: string;
  /** Where it is known from: the Raft paper or thesis, a public bug of another system, or thinking about this one. */
  readonly source: string;
  readonly edits: readonly SourceEdit[];
  /** Nothing else that clients do can show it. */
  readonly work?: 'caches' | 'workers' | 'files';
  /** This has to fail, and no seeds are played. */
  readonly test?: DirectedTest;
}

/** How often `part` stands in `text`. */
export function countOccurrences(text: string, substring: string): number {
  return text.split(substring).length - 1;
}

/** `text` with an edit made. @throws Error when what is to be replaced does not stand in it exactly once */
export function applyEdit(text: string, { file, before, after }: SourceEdit): string {
  const count = countOccurrences(text, before);
  if (count !== 1)
    throw new Error(`the text to replace occurs ${count} times in ${file}, expected once: ${firstLine(before)}`);
  // A function, because a string would have its dollar signs read.
  return text.replace(before, () => after);
}

function firstLine(text: string): string {
  return text.trim().split('\n')[0] ?? '';
}
