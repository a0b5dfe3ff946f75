// Writes the licence notices and the software bill of materials (SBOM) of the packages whose code the bundled programs
// contain.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const PACKAGE_DIRECTORY = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;
const NOTICE_FILE = /^(licen[cs]e|copying|notice)/i;
const HEADER = 'The programs in this directory contain code of the following packages.';
/** The package @fastify/swagger-ui contains the files of Swagger UI without their notice. */
const SWAGGER_UI = `The files are in tui/gateway/swagger-ui.

Copyright SmartBear Software Inc. Licence: https://www.apache.org/licenses/LICENSE-2.0`;

const readManifest = (directory) => JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));

/** `inputs` are the paths of all bundled modules, in any order. */
export function writeNoticesAndSbom(inputs) {
  const directories = new Set(inputs.flatMap((path) => PACKAGE_DIRECTORY.exec(path) ?? []));
  const copies = [...[...directories].map(readPackage), readSwaggerUi()];
  const byId = new Map(copies.map((copy) => [`${copy.name} ${copy.version}`, copy]));
  const packages = [...byId.keys()].sort().map((id) => byId.get(id));
  writeFileSync('dist/THIRD-PARTY-NOTICES.txt', formatNotices(packages));
  writeFileSync('dist/sbom.cdx.json', formatSbom(packages));
}

function readPackage(directory) {
  const { name, version, license, author } = readManifest(directory);
  const files = readdirSync(directory).filter((file) => NOTICE_FILE.test(file));
  const texts = files.map((file) => readFileSync(join(directory, file), 'utf8').trim());
  const withoutFile = `The package has no licence file. Its author is ${author?.name ?? author}.`;
  return { name, version, license, notice: texts.join('\n\n') || withoutFile };
}

function readSwaggerUi() {
  const name = 'swagger-ui-dist';
  const version = readManifest('node_modules/@fastify/swagger-ui').devDependencies[name];
  return { name, version, license: 'Apache-2.0', notice: SWAGGER_UI };
}

function formatNotices(packages) {
  const notices = packages.map(({ name, version, license, notice }) => `${name} ${version} (${license})\n\n${notice}`);
  return `${[HEADER, ...notices].join(`\n\n${'-'.repeat(80)}\n`)}\n`;
}

/** Omits the optional timestamp and serial number, so that every build of a commit writes the same bytes. */
function formatSbom(packages) {
  const describe = (type, { name, version, license }) => ({ type, name, version, licenses: [{ expression: license }] });
  const sbom = {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: describe('application', readManifest('.')) },
    components: packages.map((bundled) => {
      const purl = `pkg:npm/${bundled.name.replace('@', '%40')}@${encodeURIComponent(bundled.version)}`;
      return { 'bom-ref': purl, ...describe('library', bundled), purl };
    }),
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
