/** Manages a node's systemd service, and the system user that runs it. */
import { spawnSync } from 'node:child_process';
import { existsSync, realpathSync, rmSync } from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { ConcordError } from '../../../protocol/errors.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import type { NodeConfig } from '../config/config.js';
import { usageError } from '../startup/load-identity.js';
import { CERTIFICATE_DIRECTORY, type FileOwner, replaceFile } from './config-files.js';
import { findUser } from './operator.js';
import { renderUnit } from './systemd-unit.js';

export const SERVICE_NAME = 'concord-node';
export const SERVICE_USER = 'concord';
export const UNIT_FILE = `/etc/systemd/system/${SERVICE_NAME}.service`;
/** Replaces the service user in access checks until that user exists. Like a new user, this one owns no files. */
const UNPRIVILEGED_USER: FileOwner = { uid: 65_534, gid: 65_534 };
const PRIVILEGED_PORT_MAX = 1023;

export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system');
}

/** Returns the text of the node's systemd unit. @throws ConcordError USAGE if the service user cannot run the node */
export function buildServiceUnit(config: NodeConfig): string {
  const program = [process.execPath, realpathSync(process.argv[1] ?? '')];
  const logs = isAbsolute(config.log_file) && !config.log_file.startsWith('/dev/') ? [dirname(config.log_file)] : [];
  const ports = [config.listen, config.http]
    .filter((address) => address !== '')
    .map((address) => parseAddress(address).port);
  const unit = renderUnit({
    program,
    user: SERVICE_USER,
    writableDirectories: [...new Set([config.data, CERTIFICATE_DIRECTORY, ...logs].map(resolveLinks))],
    readableFiles: [config.data, config.cert, config.key, config.ca].flatMap((path) => [path, resolveLinks(path)]),
    hasPrivilegedPort: ports.some((port) => port <= PRIVILEGED_PORT_MAX),
  });
  checkServiceUserAccess(program, [dirname(config.data), dirname(NODE_CONFIG_FILE)].map(nearestExistingPath));
  return unit;
}

/** Runs the program as the service user, which also covers ACLs, `noexec` mounts and every module that it loads. */
function checkServiceUserAccess([node = '', main = '']: readonly string[], directories: readonly string[]): void {
  const { uid, gid } = findUser(SERVICE_USER) ?? UNPRIVILEGED_USER;
  const run = (program: string, args: string[], cwd = '/') =>
    spawnSync(program, args, { uid, gid, cwd, env: {}, encoding: 'utf8', stdio: ['ignore', 'ignore', 'pipe'] });
  const accessError = (action: string) => usageError(`the service user ${SERVICE_USER} cannot ${action}`);
  const { error, status, stderr } = run(node, [main, '--version']);
  if (error !== undefined)
    throw accessError(
      `run ${node}. A Node.js in a home directory, as from nvm, is usually private. Install Node.js for all users, ` +
        `or copy it with \`sudo install '${node}' /usr/local/bin/node\`, and run setup with that one`,
    );
  if (status !== 0)
    throw accessError(
      `run ${main} (${/^.*(Error|concord-node).*$/m.exec(stderr)?.[0] ?? `exit code ${status}`}). ` +
        'Install Concord where all users can read it, such as /opt/concord',
    );
  for (const directory of directories)
    if (run('/bin/sh', ['-c', 'cd "$0"', directory]).status !== 0)
      throw accessError(`enter ${directory}: allow it with chmod, or choose another directory with --data`);
}

export function nearestExistingPath(path: string): string {
  return existsSync(path) ? path : nearestExistingPath(dirname(path));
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
  replaceFile(UNIT_FILE, text);
  runTool('systemctl', 'daemon-reload');
}

export function startService(): void {
  runTool('systemctl', 'enable', '--now', SERVICE_NAME);
}

export function removeService(): void {
  if (!existsSync(UNIT_FILE)) return;
  // A failure to stop the service is ignored: the data directory's lock still shows whether the node is running.
  if (hasSystemd())
    spawnSync('systemctl', ['disable', '--now', SERVICE_NAME], { stdio: ['ignore', 'inherit', 'inherit'] });
  rmSync(UNIT_FILE);
  if (hasSystemd()) spawnSync('systemctl', ['daemon-reload'], { stdio: 'ignore' });
}

function runTool(tool: string, ...args: string[]): void {
  // The PATH that `su` sets can lack the directory that contains `useradd`.
  const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
  const { error, status } = spawnSync(tool, args, { env, stdio: ['ignore', 'inherit', 'inherit'] });
  if (status === 0) return;
  const cause = error?.message ?? `exit code ${status}`;
  throw new ConcordError(
    'START_FAILED',
    `\`${tool} ${args.join(' ')}\` failed (${cause}): fix that and run this again`,
  );
}
