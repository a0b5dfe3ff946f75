// Writes the manual of the package concord-client. The package has only the library's pages, so a link to another
// part of the manual becomes a reference to that page in the package concord.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { posix } from 'node:path';

const { dirname, join, relative } = posix;
const CLIENT = 'protocol/client';
const OMITTED_PAGES = ['internals.md'];
/** Code, which is left unchanged, or a link with its text, relative path and anchor. */
const CODE_OR_LINK = /^```.*?^```|`[^`\n]*`|\[((?:`[^`\n]*`|[^[\]`])+)\]\((?![a-z]+:)([^)#\s]+)(#[^)\s]*)?\)/gms;
/** The package has no images. */
const IMAGE_PARAGRAPH = /^!\[.*\)\n\n/gm;

/** Maps each file's path in the repository to its path in the package. */
function packagedFiles() {
  const guides = readdirSync(join(CLIENT, 'docs'), { recursive: true })
    .filter((name) => name.endsWith('.md') && !OMITTED_PAGES.includes(name))
    .map((name) => join('docs', name));
  return new Map([
    ...['README.md', 'example.mjs', ...guides].map((path) => [join(CLIENT, path), path]),
    ['protocol/docs/error-codes.md', 'docs/error-codes.md'],
  ]);
}

function withPackageLinks(text, source, files) {
  return text.replace(CODE_OR_LINK, (match, label, path, anchor = '') => {
    if (label === undefined) return match;
    const target = join(dirname(source), path);
    if (files.has(target)) return `[${label}](${relative(dirname(files.get(source)), files.get(target))}${anchor})`;
    if (!existsSync(target)) throw new Error(`${source} links to ${target}, which does not exist`);
    return `${label} (\`${target}\` in the \`concord\` package)`;
  });
}

/** Writes the README, the guides, the API reference and the example into the package's directory. */
export function writeClientPages(directory) {
  const files = packagedFiles();
  mkdirSync(join(directory, 'docs/api'), { recursive: true });
  for (const [source, path] of files) {
    const text = readFileSync(source, 'utf8');
    const packaged = path.endsWith('.md')
      ? withPackageLinks(text.replace(IMAGE_PARAGRAPH, ''), source, files)
      : text.replace("from 'concord';", "from 'concord-client';");
    writeFileSync(join(directory, path), packaged);
  }
}
