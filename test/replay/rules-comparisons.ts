/** Finds the places where the state machines choose between old and new rules, and observes them at run time. */
import { readdirSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compiledPathOf, projectRoot } from '../mutations/project-files.js';

const DIRECTORIES = ['node/engine', 'node/services', 'node/state-machine'];

/** An entry has a work budget exactly from `RULES_V6` on, so a test for the budget is a rules comparison too. */
const COMPARISON =
  /(?<![\w.#?])(?:[a-z][\w.#]*(?:\(\))?\s+(?:<|>=)\s+RULES_V\d+|(?:[a-z][\w.]*\.)?work\s+[=!]==\s+undefined)/g;
const OTHER_COMPARISON =
  /(?:\s[<>]=?|[=!]==)\s+RULES_V|RULES_V\d+\s+(?:[<>]|[=!]==)|[rR]ules\.?[vV]ersion(?:\(\))?\s+(?:[<>]=?|[=!]==)\s+\d/;

export interface RulesComparison {
  /** The path of the source file, relative to the project. */
  readonly file: string;
  readonly line: number;
  readonly text: string;
}

/**
 * Gets the side that a comparison has chosen, and returns the side that the state machine takes: true is the old one.
 */
export type SideObserver = (comparison: RulesComparison, isOld: boolean) => boolean;

/** @throws if the source compares a rules version in a form that cannot be observed */
export function findComparisons(file: string, source: string): RulesComparison[] {
  const lineAt = (index: number) => source.slice(0, index).split('\n').length;
  const other = OTHER_COMPARISON.exec(source.replace(COMPARISON, (text) => text.replace(/./g, '_')));
  if (other !== null)
    throw new Error(
      `${file}:${lineAt(other.index)}: write the rules comparison as \`<variable> < RULES_V<n>\` or \`<variable> >= RULES_V<n>\``,
    );
  return [...source.matchAll(COMPARISON)].map(({ 0: text, index }) => ({ file, line: lineAt(index), text }));
}

export function listComparisons(): RulesComparison[] {
  const root = projectRoot();
  return DIRECTORIES.flatMap((directory) =>
    readdirSync(join(root, directory), { encoding: 'utf8', recursive: true }).map((path) => join(directory, path)),
  )
    .filter((file) => file.endsWith('.ts'))
    .sort()
    .flatMap((file) => findComparisons(file, readFileSync(join(root, file), 'utf8')));
}

let observed: readonly RulesComparison[] = [];
let observer: SideObserver = (_, isOld) => isOld;

/** Only the rewritten modules call this function. */
export function takeSide(index: number, oldValue: boolean, value: boolean): boolean {
  return observer(observed[index] as RulesComparison, value === oldValue) === oldValue;
}

/**
 * Rewrites the compiled modules as they load, so the process must not have imported a state machine yet. V8's coverage
 * cannot replace this: it has no block for the outcome of a comparison, as in `const isNew = version >= RULES_V5`.
 * `comparisons` is the whole result of `listComparisons`.
 */
export function observeComparisons(comparisons: readonly RulesComparison[], observe: SideObserver): void {
  [observed, observer] = [comparisons, observe];
  const root = projectRoot();
  const comparisonsByUrl = Map.groupBy(comparisons, ({ file }) => pathToFileURL(join(root, compiledPathOf(file))).href);
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const expected = comparisonsByUrl.get(url);
      if (expected === undefined) return loaded;
      const source = Buffer.from(loaded.source as Uint8Array).toString();
      if (source.match(COMPARISON)?.length !== expected.length) throw new Error(`${url} is outdated: run the build`);
      let count = 0;
      const rewritten = source.replace(COMPARISON, (text) => {
        const index = observed.indexOf(expected[count++] as RulesComparison);
        return `takeSide(${index}, ${/<|===/.test(text)}, ${text})`;
      });
      return { ...loaded, source: `import { takeSide } from ${JSON.stringify(import.meta.url)};${rewritten}` };
    },
  });
}
