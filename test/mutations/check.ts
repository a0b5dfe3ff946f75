/** Finds mutations that no longer match the source, without running them. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { applyEdits, countOccurrences, type DirectedTest, isSeed, type Mutation } from './mutation.js';
import { importsOf } from './project-files.js';

/** Compiler flags that tolerate unused and unreachable code, which a mutation can leave behind. */
const RELAXED_COMPILER_OPTIONS = [
  ...['--declaration', 'false', '--allowUnreachableCode', 'true'],
  ...['--noUnusedLocals', 'false', '--noUnusedParameters', 'false'],
];

const RELATIVE_IMPORT = /(?<=\b(?:from |import |import\()')\.[^']+(?=\.js')/g;
/** Matches the first line of a compiler error in a mutated file. The top directory is the name of the mutation. */
const COMPILER_ERROR = /^([\w-]+)\/(.+)\(\d+,\d+\): (error TS\d+: .*)$/;

/**
 * Returns one message for each problem, starting with the name of the mutation: an edit does not apply, the result does
 * not compile, or the directed test does not exist. The project in `root` must be built.
 *
 * To take only seconds, one compiler run checks the mutated files of all mutations against the declarations in dist/.
 */
export function checkMutations(root: string, mutations: readonly Mutation[]): string[] {
  const problems: string[] = [];
  const mutants = new Map<string, Map<string, string>>();
  for (const { name, edits, caughtBy: test } of mutations) {
    if (!isSeed(test)) {
      const count = countTests(root, test);
      if (count !== 1) problems.push(`${name}: ${test.file} has ${count} tests titled '${test.title}', expected 1`);
    }
    try {
      mutants.set(name, applyEdits(root, edits));
    } catch (error) {
      problems.push(`${name}: does not apply: ${(error as Error).message}`);
    }
  }
  return [...problems, ...typeCheck(root, mutants)];
}

/** Counts the occurrences of a test's title in its file, and in the imported files that can define tests for it. */
function countTests(root: string, { file, title }: DirectedTest): number {
  if (!existsSync(join(root, file))) return 0;
  // The formatter uses double quotes for a title that contains an apostrophe.
  const literal = title.includes("'") ? `"${title}"` : `'${title}'`;
  const files = [file, ...importsOf(root, file).filter((path) => path.startsWith('test/'))];
  const text = files.map((path) => readFileSync(join(root, path), 'utf8')).join('');
  return countOccurrences(text, literal) || countOccurrences(text, title);
}

/** Returns one message per compiler error. `mutants` maps the name of each mutation to its edited files. */
function typeCheck(root: string, mutants: ReadonlyMap<string, ReadonlyMap<string, string>>): string[] {
  if ([...mutants.values()].every((texts) => texts.size === 0)) return [];
  // The directory is inside the project, so that the copies can resolve the project's packages.
  mkdirSync(join(root, '.build'), { recursive: true });
  const directory = mkdtempSync(join(root, '.build', 'mutants-'));
  try {
    for (const [name, texts] of mutants) writeMutatedFiles(root, join(directory, name), texts);
    return compile(root, directory).map(({ name, file, message }) => `${name}: does not compile: ${file}: ${message}`);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/**
 * Writes the mutated files, with imports rewritten so that they import each other, and all other modules from dist/.
 */
function writeMutatedFiles(root: string, directory: string, texts: ReadonlyMap<string, string>): void {
  for (const [file, text] of texts) {
    const path = join(directory, file);
    const redirect = (specifier: string) => {
      const target = join(dirname(file), specifier);
      return texts.has(`${target}.ts`) ? specifier : relative(dirname(path), join(root, 'dist', target));
    };
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text.replace(RELATIVE_IMPORT, redirect));
  }
}

function compile(root: string, directory: string): { name: string; file: string; message: string }[] {
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { noEmit: true, incremental: false, tsBuildInfoFile: null },
    include: ['.'],
  };
  writeFileSync(join(directory, 'tsconfig.json'), JSON.stringify(config));
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  const { status, stdout, stderr } = spawnSync(
    process.execPath,
    [compiler, '--pretty', 'false', '--singleThreaded', ...RELAXED_COMPILER_OPTIONS],
    { cwd: directory, encoding: 'utf8' },
  );
  const errors = stdout.split('\n').flatMap((line) => {
    const [, name, file = '', message = ''] = COMPILER_ERROR.exec(line) ?? [];
    return name === undefined ? [] : [{ name, file, message }];
  });
  if (status !== 0 && errors.length === 0) throw new Error(`the compiler failed: ${stdout}${stderr}`);
  return errors;
}
