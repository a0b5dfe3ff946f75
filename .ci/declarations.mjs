// Finds the declarations that a package has to ship. TypeScript 7 has no stable JavaScript API, but its output is
// regular: only a top-level statement has a letter in the first column, and an import or re-export is one line.
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const IMPORTS = /(?:from|import)\s*\(?\s*['"](\.[^'"]+)['"]/g;
const COMMENTS = String.raw`(?:/\*(?:(?!\*/)[^])*\*/\n)*`;
/** A top-level statement after its comments. It ends where the next statement or that statement's comments start. */
const STATEMENT = new RegExp(String.raw`^${COMMENTS}([a-z].*\n(?:(?!${COMMENTS}[a-z]).*\n)*)`, 'gm');
const DECLARATION = /^(export )?(?:declare )?(?:abstract )?(?:interface|type|class|function|const) ([\w$]+)/;
const NAME_LIST = /^(import|export) (?:type )?\{(.*)\}(?: from '(.*)')?;$/m;
const EXPORT_ALL = /^export (?:type )?\* from '(.*)';$/m;
const INLINE_IMPORT = /import\("(\.[^"]+)"\)\.([\w$]+)/g;
const COMMENT_OR_STRING = /\/\*[\s\S]*?\*\/|'[^'\n]*'|"[^"\n]*"/g;
/** Stands for all exports of a file. */
const ALL = '*';

const resolveImport = (file, path) => join(dirname(file), path).replace(/\.js$/, '.d.ts');

/** Returns the declaration files `entries` and all files that they import, directly or indirectly. */
export function findDeclarations(entries) {
  const found = new Set(entries);
  for (const file of found)
    for (const [, path] of readFileSync(file, 'utf8').matchAll(IMPORTS)) found.add(resolveImport(file, path));
  return found;
}

/**
 * Maps each declaration file to its text, with only the statements that the exports of `entries` need. A public type
 * often comes from a module whose other declarations are internal and much larger.
 */
export function pruneDeclarations(entries) {
  const files = new Map();
  const used = new Set();
  function use(file, name) {
    if (!files.has(file)) files.set(file, parseStatements(file));
    for (const statement of files.get(file)) {
      const isWanted = name === ALL ? statement.isExported : [name, ALL].includes(statement.name);
      if (!isWanted || used.has(statement)) continue;
      used.add(statement);
      for (const reference of statement.references) use(...reference);
    }
  }
  for (const entry of entries) use(entry, ALL);
  // Without `export {}`, a declaration file also exports the declarations that have no `export` keyword.
  const print = (statements) =>
    `${statements.flatMap((statement) => (used.has(statement) ? statement.text : [])).join('')}export {};\n`;
  return new Map([...files].map(([file, statements]) => [file, print(statements)]));
}

/** Returns each statement with the name that it declares and the [file, name] pairs that it may refer to. */
function parseStatements(file) {
  return [...readFileSync(file, 'utf8').matchAll(STATEMENT)].flatMap(([text, code]) => {
    const [, exported, name] = DECLARATION.exec(code) ?? [];
    if (name !== undefined)
      return { name, isExported: exported !== undefined, text, references: referencesOf(file, code) };
    const [, all] = EXPORT_ALL.exec(code) ?? [];
    if (all !== undefined)
      return { name: ALL, isExported: true, text: code, references: [[resolveImport(file, all), ALL]] };
    const [, keyword, list, from] = NAME_LIST.exec(code) ?? [];
    if (keyword === undefined) throw new Error(`${file} has an unsupported statement: ${code}`);
    const items = list.split(',').map((item) => item.trim());
    return items.filter((item) => item !== '').map((item) => parseListItem(file, code, item, from));
  });
}

/** Returns a statement that imports or exports only one item of a list, such as `type A as B`. */
function parseListItem(file, code, item, from) {
  const [original, name = original] = item.replace(/^type /, '').split(' as ');
  const isFromPackage = from !== undefined && !from.startsWith('.');
  return {
    name,
    isExported: code.startsWith('export'),
    text: code.replace(/\{.*\}/, () => `{ ${item} }`),
    references: isFromPackage ? [] : [[from === undefined ? file : resolveImport(file, from), original]],
  };
}

/** Treats every word as a reference. A word that is only a property name can keep a statement, but never loses one. */
function referencesOf(file, code) {
  const words = new Set(code.replace(COMMENT_OR_STRING, '').match(/[\w$]+/g));
  const imported = [...code.matchAll(INLINE_IMPORT)].map(([, path, name]) => [resolveImport(file, path), name]);
  return [...[...words].map((word) => [file, word]), ...imported];
}
