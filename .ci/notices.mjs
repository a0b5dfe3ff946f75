// Collects the licence notices of the packages whose code the bundled programs contain.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGE_DIRECTORY = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;
const NOTICE_FILE = /^(licen[cs]e|copying|notice)/i;
const HEADER = 'The programs in this directory contain code of the following packages.';
/** The package @fastify/swagger-ui contains the files of Swagger UI without their notice. */
const SWAGGER_UI = `swagger-ui (Apache-2.0), in tui/tools/gateway/swagger-ui

Copyright SmartBear Software Inc. Licence: https://www.apache.org/licenses/LICENSE-2.0`;

/** Returns the text of a notices file. `inputs` are the paths of all bundled modules. */
export function formatNotices(inputs) {
  const directories = new Set(inputs.flatMap((path) => PACKAGE_DIRECTORY.exec(path) ?? []));
  const notices = new Set([...directories].map(readNotice));
  return `${[HEADER, ...[...notices].sort(), SWAGGER_UI].join(`\n\n${'-'.repeat(80)}\n`)}\n`;
}

function readNotice(directory) {
  const { name, version, license, author } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
  const files = readdirSync(directory).filter((file) => NOTICE_FILE.test(file));
  const texts = files.map((file) => readFileSync(join(directory, file), 'utf8').trim());
  const withoutFile = `The package has no licence file. Its author is ${author?.name ?? author}.`;
  return [`${name} ${version} (${license})`, ...(texts.length > 0 ? texts : [withoutFile])].join('\n\n');
}
