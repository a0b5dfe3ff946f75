/**
 * Tests the Helm chart and the plain manifest under a real Kubernetes control plane. The arguments of the suite
 * `kubernetes` are `[--release DIRECTORY] [scenario...]`. `--release` names a built checkout of 0.3.0.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { buildRelease } from '../support/released/build-release.js';

const SCENARIO_NAMES = ['values', 'upgrade', 'chart'];
const RELEASED_COMMIT = '9ab543ee';

const { values, positionals } = parseArgs({ options: { release: { type: 'string' } }, allowPositionals: true });
const names = positionals.length > 0 ? positionals : SCENARIO_NAMES;
const unknown = names.find((name) => !SCENARIO_NAMES.includes(name));
if (unknown !== undefined) throw new Error(`unknown scenario ${unknown}: use ${SCENARIO_NAMES.join(', ')}`);

const directory = mkdtempSync(join(tmpdir(), 'concord-kubernetes-'));
const release = names.includes('upgrade') ? buildRelease(values.release ?? RELEASED_COMMIT, directory) : '';
// In these namespaces the scenarios reach no real network, and their processes and mounts end with them.
const namespaces = ['--net', '--mount', '--pid', '--mount-proc', '--fork', '--kill-child'];
const script = 'mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns && ip link set lo up && "$@"';
const command = [process.execPath, join(import.meta.dirname, 'run-scenarios.js'), release, ...names];
const child = spawn('unshare', [...namespaces, 'sh', '-c', script, 'sh', ...command], {
  stdio: 'inherit',
  // No other variable is passed, so that no program finds the user's Kubernetes clusters or proxies.
  env: { PATH: process.env['PATH'], HOME: directory, TMPDIR: directory, KUBECONFIG: join(directory, 'kubeconfig') },
});
for (const signal of ['SIGTERM', 'SIGINT'] as const) process.once(signal, () => child.kill('SIGKILL'));
const [code] = await once(child, 'exit');
if (code === 0) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
else process.stderr.write(`the logs of the control plane and the pods are in ${directory}/logs\n`);
process.exit(code === 0 ? 0 : 1);
