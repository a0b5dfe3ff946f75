/**
 * Runs the JavaScript examples of the library's pages. An example that connects or starts a cluster
 * runs as a separate program. The other examples of a page run in order as one program, with `cluster` already
 * connected. A comment `// Prints: TEXT` states a line that the program must print.
 */
import { readdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { startTestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { createExampleProject, readExamples, withAddresses } from '../../support/docs/example-project.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const GUIDE_DIRECTORY = 'protocol/client/docs';
/** example.full.test.ts runs the first, and the API reference has signatures instead of programs. */
const EXCLUDED_GUIDES = ['getting-started.md', 'api.md'];
const MANUAL_PAGES = [
  'protocol/client/README.md',
  ...readdirSync(join(projectRoot(), GUIDE_DIRECTORY))
    .filter((name) => name.endsWith('.md') && !EXCLUDED_GUIDES.includes(name))
    .map((name) => join(GUIDE_DIRECTORY, name)),
];
const SECRET_FILE = '/run/secrets/concord';
const IMPORT_LINE = /^import .*\n/gm;
const FINISHED_MARKER = 'all examples have finished';

function extractPrograms(page: string): string[] {
  const examples = readExamples(page);
  const isProgram = (code: string) => /\b(connect|startTestCluster)\(/.test(code);
  const fragments = examples.filter((code) => !isProgram(code));
  return [...examples.filter(isProgram), ...(fragments.length > 0 ? [joinFragments(fragments)] : [])];
}

/** Nests each fragment in the scope of the previous one, so that it can use or redeclare earlier names. */
function joinFragments(fragments: readonly string[]): string {
  return [
    ...new Set(fragments.join('').match(IMPORT_LINE)),
    "import { connect } from 'concord-client';",
    "const cluster = await connect({ nodes: ['127.0.0.1:7101'], timeout_ms: 30_000 });",
    "process.once('SIGTERM', () => cluster.close());",
    ...fragments.map((code) => `{\n${code.replace(IMPORT_LINE, '')}`),
    '}'.repeat(fragments.length),
    `console.log('${FINISHED_MARKER}'); // Prints: ${FINISHED_MARKER}`,
  ].join('\n');
}

describe('the JavaScript examples of the manual', function () {
  this.timeout(120_000);
  let directory = '';

  before(() => {
    directory = createExampleProject([
      '@bull-board',
      '@opentelemetry',
      'bullmq',
      'express',
      'express-rate-limit',
      'express-session',
      'keyv',
    ]);
  });

  after(() => rmSync(directory, { recursive: true, force: true }));

  async function runExample(code: string, addresses: readonly string[]): Promise<void> {
    const file = join(directory, 'example.mjs');
    // A worker thread that runs the same file cannot change the directory, and need not.
    const prelude = `if (process.cwd() !== ${JSON.stringify(realpathSync(directory))}) process.chdir(${JSON.stringify(directory)});`;
    writeFileSync(file, `${prelude}\n${withAddresses(code, addresses)}`);
    const expected = [...code.matchAll(/\/\/ Prints: (.*)/g)].map(([, line = '']) => line);
    const program = new ChildProgram(file);
    try {
      if (code.includes(FINISHED_MARKER) || code.includes('.work(')) {
        const hasPrinted = () => program.stdout !== '' && expected.every((line) => program.lines.includes(line));
        const output = () => program.stdout + program.stderr;
        await until('the expected output', () => hasPrinted() || program.process.exitCode !== null, output);
        program.process.kill('SIGTERM');
      }
      expect([await program.ended, program.stderr], program.stdout).to.deep.equal([0, '']);
      expect(program.lines).to.include.members(expected);
    } finally {
      program.process.kill('SIGKILL');
    }
  }

  /** Pages use the same queue names, so each program gets an empty cluster. One node starts fastest. */
  async function runOnNewCluster(code: string): Promise<void> {
    await using cluster = await startTestCluster({ nodes: /'n[23]'/.test(code) ? 3 : 1 });
    await runExample(code, cluster.addresses);
  }

  async function runWithSecret(code: string): Promise<void> {
    const certified = await CertifiedCluster.make({ nodes: 1, election_ms: null });
    try {
      const file = join(directory, 'secret');
      writeFileSync(file, await certified.createUser('ada', 'operate'));
      await runExample(code.replace(SECRET_FILE, file), certified.cluster.addresses);
    } finally {
      await certified[Symbol.asyncDispose]();
    }
  }

  for (const page of MANUAL_PAGES)
    for (const [i, code] of extractPrograms(page).entries())
      it(`runs program ${i + 1} of ${page} with the stated output and no warnings`, () =>
        code.includes(SECRET_FILE) ? runWithSecret(code) : runOnNewCluster(code));
});
