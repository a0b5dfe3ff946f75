/**
 * Runs a scenario in its own user, network, mount and process namespaces. It needs no root there, reaches neither the
 * host's network nor its systemd, and leaves no process behind.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { canRun } from '../support/conditional-tests.js';

const UNSHARE_FLAGS = ['--map-root-user', '--net', '--mount', '--pid', '--mount-proc', '--fork', '--kill-child'];
/** The PATH of an ordinary user can lack the directory that contains `ip`. */
const PATH = `${process.env['PATH']}:/usr/sbin:/sbin`;

/** The shell stays as process 1, because it reaps the services, which outlive the commands that start them. */
function unshareArgs(...command: string[]): string[] {
  return [...UNSHARE_FLAGS, 'sh', '-c', 'PATH=$0; mount -t tmpfs tmpfs /run && "$@"; exit $?', PATH, ...command];
}

export const MACHINE_REQUIREMENTS = 'Linux with user namespaces, `unshare`, `ip`, `tc`, `bash`, `gzip` and `curl`';

/** True if this system has the `MACHINE_REQUIREMENTS`. */
export function canSimulateMachines(): boolean {
  const links = 'ip netns add m && ip -n m link add sw type bridge && ip -n m link add p1 type veth peer name p2';
  const limit = 'tc -n m qdisc add dev p1 root tbf rate 1mbit burst 32kbit latency 400ms';
  return canRun('unshare', ...unshareArgs('bash', '-c', `${links} && ${limit} && gzip --version && curl --version`));
}

/** Passes the scenario's output to `onOutput`, and resolves with true if the scenario passed. */
export async function runIsolated(scenario: string, onOutput: (text: string) => void): Promise<boolean> {
  const directory = mkdtempSync(join(tmpdir(), 'concord-scenario-'));
  const script = join(import.meta.dirname, 'run-scenario.js');
  const child = spawn('unshare', unshareArgs(process.execPath, script, scenario), { env: { PATH, TMPDIR: directory } });
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', onOutput);
  const [code] = await once(child, 'close');
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  return code === 0;
}
