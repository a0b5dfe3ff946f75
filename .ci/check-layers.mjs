// Reports each import under the current directory that layers.mjs forbids, and each directory that it does not list.
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { EXCEPTIONS, LAYERS } from './layers.mjs';

/** Matches static, type-only and dynamic imports, re-exports and `require` calls, also across lines and comments. */
const IMPORT = /\b(?:(?:from|import)\s+['"]|(?:import|require)\((?:\s|\/\/.*\n|\/\*.*?\*\/)*['"`])([^'"`\n]+)['"`]/g;

/** Returns the layered directories above a file, outermost first, each with the child that contains the file. */
function locate(file) {
  const directories = file.split('/').slice(0, -1);
  return [...directories, '*']
    .map((child, depth) => ({ parent: join(...directories.slice(0, depth)), child }))
    .filter(({ parent }) => Object.hasOwn(LAYERS, parent))
    .map(({ parent, child }) => ({
      name: join(parent, child),
      layer: LAYERS[parent].findIndex((layer) => layer.split(' ').includes(child)),
    }));
}

function findProblem(file, specifier) {
  const isRelative = specifier.startsWith('.');
  const target = isRelative ? join(dirname(file), specifier) : specifier;
  const exception = EXCEPTIONS.find(({ from, to }) => from.test(file) && to.test(target));
  if (exception !== undefined || !isRelative) return exception?.problem;
  const [own, other] = [locate(file), locate(target)];
  const fork = own.findIndex(({ name }, depth) => name !== other[depth].name);
  if (fork >= 0 && own[fork].layer >= other[fork].layer) return `${other[fork].name} is not below ${own[fork].name}`;
}

function* checkFile(file) {
  const unlisted = locate(file).find(({ layer }) => layer < 0);
  if (unlisted !== undefined) return yield `${file}: ${unlisted.name} has no layer`;
  for (const [, specifier] of readFileSync(file, 'utf8').matchAll(IMPORT)) {
    const problem = findProblem(file, specifier);
    if (problem !== undefined) yield `${file}: cannot import ${specifier}: ${problem}`;
  }
}

const problems = LAYERS['.']
  .flatMap((layer) => layer.split(' '))
  .flatMap((root) => readdirSync(root, { recursive: true }).map((path) => join(root, path)))
  .filter((path) => /\.[cm]?[jt]sx?$/.test(path))
  .flatMap((file) => [...checkFile(file)]);
if (problems.length > 0) {
  console.error(`${problems.join('\n')}\nMove the code, or change the layers in .ci/layers.mjs.`);
  process.exitCode = 1;
}
