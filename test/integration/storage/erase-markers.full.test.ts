/**
 * Sends every declared operation to real nodes, with a marker in each text and binary parameter. Then deletes the data,
 * purges, and searches all disks and a backup for the markers.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/index.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { DeclaredOperation } from '../../../protocol/schema/operations.js';
import { QUEUE_NAMING } from '../../../protocol/schema/services/queues/queue-model.js';
import { RandomChoices } from '../../differential/random-choices.js';
import { ALL_OPERATIONS } from '../../differential/run.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { CLI_PROGRAM } from '../../support/processes/programs.js';
import { readIfPresent } from '../../support/processes/search-data.js';
import { createNodeCertificateEnv } from '../../support/processes/test-certificate.js';
import {
  buildArgument,
  findMarkers,
  listParameters,
  MARKER_PREFIX,
  markerOf,
} from '../../support/protocol/marked-arguments.js';
import { prepareRequest, repairArgument, USUAL_NUMBERS } from '../../support/protocol/marked-requests.js';

const MANUAL = readFileSync(new URL('../../../../node/docs/erasure.md', import.meta.url), 'utf8');
const ATTEMPTS_MAX = 10;

/** The parameters whose markers can remain, by the beginning of their row in the manual's table of traces. */
const PARAMETERS_BY_TRACE: Readonly<Record<string, RegExp>> = {
  'An unfinished upload': /^(queue\.upload|bullmq\.stage)\//,
};
const LOG_TRACE = "Names in the node's log";

/**
 * The commands that the nodes reject with any marker, because they need an existing node or user, or real
 * chunks. `prepareRequest` stores the markers of a file through the library.
 */
const NEVER_ACCEPTED = /^(member\.\w+|file\.(put|describe)|user\.secret)$/;

const OPERATIONS = ALL_OPERATIONS.filter(
  ({ name, operation }) => name !== 'session.open' && (operation.supersededBy === undefined || operation.isStillServed),
);

describe('the markers in all parameters of all operations', function () {
  this.timeout(900_000);
  let nodes: CertifiedCluster;
  /** Stays connected, like an application. */
  let client: Cluster;
  /** Sends the commands that hold something. A lock, a permit or a watch is live data until its session releases it. */
  let holder: Cluster;
  const queues = new Set<string>();
  let requestCount = 0;

  function run(...args: string[]): Promise<{ code: unknown; output: string }> {
    const options = { env: { ...process.env, ...nodes.nodeVariables }, cwd: nodes.cluster.directory, maxBuffer: 1e8 };
    return new Promise((resolve) =>
      execFile(process.execPath, [CLI_PROGRAM, ...args, '--timeout', '60s'], options, (error, stdout, stderr) =>
        resolve({ code: error?.code ?? 0, output: stdout + stderr }),
      ),
    );
  }

  /** Varies the other values until the nodes accept each parameter. Returns the parameters that they have accepted. */
  async function sendMarkers(declared: DeclaredOperation): Promise<string[]> {
    const { name: operationName, operation } = declared;
    const sender = operation.lasting?.includes('hold') ? holder : client;
    const targets = [...listParameters(operation.argument, operationName), `${operationName}/@name`];
    const random = new RandomChoices(operation.number);
    const accepted: string[] = [];
    for (const target of operation.nameRule === undefined ? targets.slice(0, -1) : targets) {
      const name = `${markerOf(`${operationName}/@name`)}-${requestCount++}{tag}`;
      if (operation.nameRule === QUEUE_NAMING) queues.add(name);
      const numbers = { ...USUAL_NUMBERS, ...(await prepareRequest(declared, target, name, sender)) };
      for (let attempt = 0; attempt < ATTEMPTS_MAX && !accepted.includes(target); attempt++) {
        const variation = { target, numbers, random: attempt === 0 ? undefined : random };
        const argument = repairArgument(
          operationName,
          buildArgument(operation.argument, operationName, variation),
          variation,
        );
        try {
          await sender[operation.kind](operationName, argument as never, { queue: name });
          accepted.push(target);
        } catch (error) {
          if (!(error instanceof ConcordError && error.definite)) throw error;
        }
      }
    }
    return accepted;
  }

  async function deleteData(): Promise<void> {
    await holder.close();
    for (const { name } of await client.queues()) queues.add(name);
    await Promise.all([...queues].map((name) => client.queue(name).delete()));
    for (const key of await Array.fromAsync(client.cache().keys())) await client.cache().delete(key);
    for (const { path } of await Array.fromAsync(client.files.list())) await client.files.remove(path, { purge: true });
    const [semaphores] = (await client.read('sem.list', ['*', 500, ''])).value;
    for (const [name] of semaphores) await client.command('sem.set', [name, 0]);
    const { output } = await run('users', '--json');
    for (const { name } of JSON.parse(output).result) await client.command('user.remove', [name]);
  }

  /** Searches the data directories and the backup. */
  function findTraces() {
    return readdirSync(nodes.cluster.directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .flatMap(({ parentPath, name: file }) =>
        findMarkers(readIfPresent(join(parentPath, file)) ?? Buffer.alloc(0)).map((marked) => ({ ...marked, file })),
      );
  }

  before(async () => {
    nodes = await CertifiedCluster.make();
    client = nodes.operator;
    holder = await nodes.cluster.client({ env: createNodeCertificateEnv(), clientId: markerOf('session.open/client') });
  });
  after(() => nodes[Symbol.asyncDispose]());

  it('remain on no disk and in no backup, unless the manual lists their kind', async () => {
    const neverAccepted: string[] = [];
    for (const declared of OPERATIONS) {
      const { name, operation } = declared;
      const isAccepted = (await sendMarkers(declared)).length > 0;
      if (!isAccepted && operation.kind === 'command' && listParameters(operation.argument, name).length > 0)
        neverAccepted.push(name);
    }
    await client.withLock(markerOf('@fence'), ({ fence }) => client.cache().set('fenced', 1, { fence }));
    expect(await run('compact', '--purge', '--absent', MARKER_PREFIX, '--yes')).to.include({ code: 1 });

    await deleteData();
    const purge = await run('compact', '--purge', '--absent', MARKER_PREFIX, '--yes');
    expect(await run('backup', 'erased.backup')).to.include({ code: 0 });
    const unlisted = findTraces().filter(({ path, isBinary, file }) => {
      const [trace] = Object.entries(PARAMETERS_BY_TRACE).find(([, paths]) => paths.test(path)) ?? [];
      const row = file === 'node.log' && !isBinary ? LOG_TRACE : trace;
      return row === undefined || !MANUAL.includes(`\n| ${row}`);
    });
    const unexpected = neverAccepted.filter((name) => !NEVER_ACCEPTED.test(name));
    expect(unexpected, 'commands that were never accepted: extend marked-requests.ts').to.eql([]);
    expect(new Set(unlisted.map(({ path, file }) => `${path} in ${file}`)), purge.output).to.be.empty;
    expect(purge.code, 'the unfinished uploads are found').to.equal(1);

    await client.close();
    const verification = await run('compact', '--purge', '--absent', MARKER_PREFIX, '--yes');
    expect(verification.code, verification.output).to.equal(0);
    expect(await run('backup', 'erased.backup')).to.include({ code: 0 });
    expect(findTraces().filter(({ file }) => file !== 'node.log')).to.eql([]);
  });
});
