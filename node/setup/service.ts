/** The systemd service of a node, and the system user that runs it. */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { parseAddress } from '../../protocol/address.js';
import { ConcordError } from '../../protocol/errors.js';
import { NODE_CONFIG_FILE } from '../../protocol/settings.js';
import type { NodeConfig } from '../config.js';
import { usage } from '../startup/own-identity.js';
import { CERTIFICATES, type Owner, replaceFile } from './files.js';
import { findUser } from './operator.js';
import { renderUnit } from './unit.js';

export const SERVICE = 'concord-node';
export const SERVICE_USER = 'concord';
export const UNIT = `/etc/systemd/system/${SERVICE}.service`;
/** Stands in for the service user before it exists: neither owns any file. */
const NOBODY: Owner = { uid: 65_534, gid: 65_534 };
const PRIVILEGED_PORT_MAX = 1023;

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

/** Returns the unit for a node. @throws ConcordError USAGE if the service user could not run the node */
export function planService(config: NodeConfig): string {
  const program = [process.execPath, realpathSync(process.argv[1] ?? '')];
  const logs = isAbsolute(config.log_file) && !config.log_file.startsWith('/dev/') ? [dirname(config.log_file)] : [];
  const ports = [config.listen, config.http].filter((address) => address !== '').map((one) => parseAddress(one).port);
  const unit = renderUnit({
    program,
    user: SERVICE_USER,
    writable: [...new Set([config.data, CERTIFICATES, ...logs].map(resolveLinks))],
    readable: [config.data, config.cert, config.key, config.ca].flatMap((path) => [path, resolveLinks(path)]),
    hasLowPort: ports.some((port) => port <= PRIVILEGED_PORT_MAX),
  });
  checkAccess(program, [dirname(config.data), dirname(NODE_CONFIG_FILE)].map(nearestExisting));
  return unit;
}

/** Runs the program as the service user, which also covers ACLs, `noexec` mounts and every module that it loads. */
function checkAccess([node = '', main = '']: readonly string[], directories: readonly string[]): void {
  const { uid, gid } = findUser(SERVICE_USER) ?? NOBODY;
  const run = (program: string, words: string[], cwd = '/') =>
    spawnSync(program, words, { uid, gid, cwd, env: {}, encoding: 'utf8', stdio: ['ignore', 'ignore', 'pipe'] });
  const refuse = (what: string) => usage(`the service user ${SERVICE_USER} cannot ${what}`);
  const { error, status, stderr } = run(node, [main, '--version']);
  if (error !== undefined)
    throw refuse(
      `run ${node}. A Node.js in a home directory, as from nvm, is usually private. Install Node.js for all users, ` +
        `or copy it with \`sudo install '${node}' /usr/local/bin/node\`, and run setup with that one`,
    );
  if (status !== 0)
    throw refuse(
      `run ${main} (${/^.*(Error|concord-node).*$/m.exec(stderr)?.[0] ?? `exit code ${status}`}). ` +
        'Install Concord where all users can read it, such as /opt/concord',
    );
  for (const directory of directories)
    if (run('/bin/sh', ['-c', 'cd "$0"', directory]).status !== 0)
      throw refuse(`enter ${directory}: allow it with chmod, or choose another directory with --data`);
}

export function nearestExisting(path: string): string {
  return existsSync(path) ? path : nearestExisting(dirname(path));
}

function resolveLinks(path: string): string {
  return existsSync(path) ? realpathSync(path) : join(resolveLinks(dirname(path)), basename(path));
}

export function createServiceUser(): void {
  runTool('useradd', '--system', '--no-create-home', '--shell', '/usr/sbin/nologin', SERVICE_USER);
}

export function removeServiceUser(): void {
  if (findUser(SERVICE_USER) !== null) runTool('userdel', SERVICE_USER);
}

export function writeUnit(text: string): void {
  replaceFile(UNIT, text);
  runTool('systemctl', 'daemon-reload');
}

export function startService(): void {
  runTool('systemctl', 'enable', '--now', SERVICE);
}

export function removeService(): void {
  if (!existsSync(UNIT)) return;
  // If this fails, the lock of the data directory still shows whether the node runs.
  if (hasSystemd()) spawnSync('systemctl', ['disable', '--now', SERVICE], { stdio: ['ignore', 'inherit', 'inherit'] });
  rmSync(UNIT);
  if (hasSystemd()) spawnSync('systemctl', ['daemon-reload'], { stdio: 'ignore' });
}

function runTool(tool: string, ...words: string[]): void {
  // The PATH of `su` can lack the directories of useradd.
  const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
  const { error, status } = spawnSync(tool, words, { env, stdio: ['ignore', 'inherit', 'inherit'] });
  if (status === 0) return;
  const cause = error?.message ?? `exit code ${status}`;
  throw new ConcordError(
    'START_FAILED',
    `\`${tool} ${words.join(' ')}\` failed (${cause}): fix that and run this again`,
  );
}
