/** Loads the state machines of an earlier release from the Git history. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { buildSync } from 'esbuild';
import type { MachineLimits } from '../../node/state-machine/create-machines.js';
import { TestReplica } from '../differential/replica.js';
import { projectRoot } from '../mutations/project-files.js';
import type { ReplicaClass } from './replayer.js';

const REPLICA_PATH = 'test/differential/replica.ts';

/** Release 0.2.0 has no test replica, and other names for the parts of an outcome. It runs with its default limits. */
const REPLICA_OF_0_2_0 = `
  import { coordinationMachine, shardMachine } from './node/services/machines.js';
  import { Messages } from './node/services/messages/messages.js';
  import { Tables } from './node/services/tables.js';

  const rename = (outcome) =>
    outcome?.form === 'refusal' ? { ...outcome, form: 'rejection' } : outcome && { ...outcome, isReserved: outcome.lent };

  export class TestReplica {
    #tables = new Tables();
    #messages = new Messages();
    #machine;

    constructor(group) {
      const tables = this.#tables;
      this.#machine = group === 'c' ? coordinationMachine(tables).machine : shardMachine(group, tables, {}, this.#messages);
    }

    apply(entry, position) {
      this.#messages.pass(position.time);
      const { outcome, settled, ...rest } = this.#machine.applyEntry(entry, position);
      return { ...rest, outcome: rename(outcome), settled: settled.map((it) => ({ ...it, outcome: rename(it.outcome) })) };
    }

    rows() {
      return [...this.#tables.rows()];
    }
  }`;

/** Checks out `release` in the empty `directory`, and returns its test replica. */
export async function loadReleasedReplica(release: string, directory: string): Promise<ReplicaClass> {
  const archive = execFileSync('git', ['archive', commitOf(release)], { cwd: projectRoot(), maxBuffer: 1 << 30 });
  execFileSync('tar', ['x', '-C', directory], { input: archive });
  const hasReplica = existsSync(join(directory, REPLICA_PATH));
  const outfile = join(directory, 'bundle/replica.mjs');
  const { metafile } = buildSync({
    stdin: { contents: hasReplica ? `export * from './${REPLICA_PATH}';` : REPLICA_OF_0_2_0, resolveDir: directory },
    outfile,
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    metafile: true,
  });
  const imports = Object.values(metafile.outputs).flatMap(({ imports }) => imports.map(({ path }) => path));
  installLocked(imports, directory, dirname(outfile));
  const { TestReplica: Replica }: { TestReplica: ReplicaClass } = await import(pathToFileURL(outfile).href);
  return hasReplica ? Replica : withCurrentDigest(Replica);
}

/**
 * Release 0.2.0 has no digest either, so an empty state machine of this build hashes its rows. Reads are not supported.
 */
function withCurrentDigest(Replica: ReplicaClass): ReplicaClass {
  return class extends Replica {
    override readonly machine: TestReplica['machine'];

    constructor(group: string, limits: MachineLimits) {
      super(group, limits);
      this.machine = new TestReplica(group, limits).machine;
      this.machine.read = () => {
        throw new Error('a directed run of release 0.2.0 cannot have reads');
      };
    }
  };
}

/**
 * Installs the imported packages in the versions that the checkout has locked. `npm ci` would take minutes for all
 * others.
 */
function installLocked(imports: readonly string[], checkout: string, prefix: string): void {
  const { packages } = JSON.parse(readFileSync(join(checkout, 'package-lock.json'), 'utf8'));
  const names = new Set(imports.filter((path) => !isBuiltin(path)).map((path) => /^(@.+?\/)?[^/]+/.exec(path)?.[0]));
  const specs = [...names].map((name) => `${name}@${packages[`node_modules/${name}`].version}`);
  if (specs.length > 0)
    execFileSync('npm', ['install', '--prefix', prefix, '--ignore-scripts', '--no-audit', '--no-fund', ...specs]);
}

function commitOf(release: string): string {
  const row = readFileSync(join(projectRoot(), 'test/released/README.md'), 'utf8')
    .split('\n')
    .find((line) => line.startsWith(`| ${release} `));
  const commit = /`([0-9a-f]+)`/.exec(row ?? '')?.[1];
  if (commit === undefined) throw new Error(`the table in test/released/README.md has no commit of release ${release}`);
  return commit;
}
