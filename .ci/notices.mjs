// Collects the licence notices of the packages whose code the bundled programs contain.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGE_DIRECTORY = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;
const NOTICE_FILE = /^(licen[cs]e|copying|notice)/i;
const HEADER = 'The programs in this directory contain code of the following packages.';

/** Returns the text of a notices file. `inputs` are the paths of all bundled modules. */
export function formatNotices(inputs) {
  const directories = new Set(inputs.flatMap((path) => PACKAGE_DIRECTORY.exec(path) ?? []));
  const notices = new Set([...directories].map(readNotice));
  return `${[HEADER, ...[...notices].sort()].join(`\n\n${'-'.repeat(80)}\n`)}\n`;
}

function readNotice(directory) {
  const { name, version, license, author } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const files = readdirSync(directory).filter((file) => NOTICE_FILE.test(file));
  const texts = files.map((file) => readFileSync(join(directory, file), 'utf8').trim());
  const withoutFile = `The package has no licence file. Its author is ${author?.name ?? author}.`;
  return [`${name} ${version} (${license})`, ...(texts.length > 0 ? texts : [withoutFile])].join('\n\n');
}
