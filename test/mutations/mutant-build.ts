/** Builds a copy of the simulator's source with a mutation applied, so that it can be run. */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { RELAXED_COMPILER_OPTIONS } from './check.js';
import { applyEdit, type SourceEdit } from './mutation.js';
import { simulatorFiles } from './project-files.js';

/** The copies are inside the project, so that they can resolve the project's packages. */
const BUILDS_DIRECTORY = join('.build', 'mutations');
const COMPILER_OUTPUT_LENGTH_MAX = 2000;

/** A compiled copy of the project's source on disk, usually with a mutation applied. */
export interface MutantBuild {
  /** The path of the simulator's compiled entry point. */
  readonly main: string;
  /** Returns the path of the compiled output for a source file. */
  compiledPathOf(path: string): string;
  remove(): void;
}

/**
 * Copies, edits and compiles the source.
 * @throws Error if an edit does not apply or compilation fails, after removing the copy
 */
export async function buildMutant(
  root: string,
  name: string,
  edits: readonly SourceEdit[],
  tests: readonly string[] = [],
): Promise<MutantBuild> {
  const directory = join(root, BUILDS_DIRECTORY, name);
  const remove = () => rmSync(directory, { recursive: true, force: true });
  remove();
  try {
    const files = simulatorFiles(root, tests);
    for (const path of [...files, 'tsconfig.json']) copyFile(root, directory, path);
    for (const edit of edits) {
      if (!files.includes(edit.file)) throw new Error(`${edit.file} is not part of the simulator`);
      const path = join(directory, edit.file);
      writeFileSync(path, applyEdit(readFileSync(path, 'utf8'), edit));
    }
    await compile(root, directory);
  } catch (error) {
    remove();
    throw error;
  }
  const compiledPathOf = (path: string) => join(directory, 'out', path.replace(/ts$/, 'js'));
  return { main: compiledPathOf(join('test', 'simulation', 'main.ts')), compiledPathOf, remove };
}

function copyFile(root: string, directory: string, path: string): void {
  mkdirSync(dirname(join(directory, path)), { recursive: true });
  cpSync(join(root, path), join(directory, path));
}

async function compile(root: string, directory: string): Promise<void> {
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  const options = ['-p', directory, '--outDir', join(directory, 'out'), ...RELAXED_COMPILER_OPTIONS];
  try {
    await promisify(execFile)(process.execPath, [compiler, ...options]);
  } catch (error) {
    const { stdout = '' } = error as { stdout?: string };
    throw new Error(`the mutated source does not compile: ${stdout.trim().slice(0, COMPILER_OUTPUT_LENGTH_MAX)}`);
  }
}
