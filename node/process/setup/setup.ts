/**
 * `concord-node setup`: turns this machine into a node. With an invitation on standard input it joins a cluster, and
 * otherwise it starts a new cluster. Then systemd runs the node or, without systemd, this process does.
 */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  createInvitation,
  formatInvitation,
  formatJoinInstructions,
  parseInvitation,
} from '../../../protocol/client/admin/invitation.js';
import { listMembers } from '../../../protocol/client/admin/listings.js';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { ConcordError } from '../../../protocol/errors.js';
import { isDirectoryLocked } from '../../../protocol/platform/directory-lock.js';
import { invokingUserName } from '../../../protocol/platform/os-user.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import type { ClusterReports } from '../../../protocol/schema/cluster-reports.js';
import { computeQuorumMargins, computeTolerance } from '../../../protocol/schema/failure-tolerance.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { REPLICAS_DEFAULT } from '../../../protocol/schema/primitives/replication.js';
import type { Credentials } from '../../../protocol/tls/credentials.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import { UTF8_ADVICE } from '../../../protocol/util/text-decoding.js';
import { hasMembersDigest } from '../../network/bootstrap.js';
import { type NodeConfig, readHostEnvironment, resolveConfig } from '../config/config.js';
import { checkBootstrap, lostDataError } from '../startup/bootstrap-guard.js';
import { readCertificates } from '../startup/certificate-reloader.js';
import { usageError } from '../startup/load-identity.js';
import { isConfigWrittenBySetup, isMachineSetUp } from './config-files.js';
import { checkNodeStopped, readStoredIdentity } from './data-directory.js';
import { install } from './install.js';
import { checkCanStoreSecret, createOperator, invokingUser } from './operator.js';
import { parseSetupOptions, SETTING_OPTIONS, type SetupOptions } from './options.js';
import { planFirstNode, planJoiningNode, validateOptions } from './plan.js';
import { readSetupRecord, type SetupRecord, undoSetup, writeSetupRecord } from './record.js';
import { buildServiceUnit, hasSystemd, SERVICE_NAME, startService, UNIT_FILE, writeUnit } from './systemd-service.js';

/** Maximum wait for the node's first response. The node may have to read its log first. */
const NODE_START_TIMEOUT_MS = 60_000;
/** Maximum wait for shard replicas to move to a node that has joined. */
const REPLICATION_TIMEOUT_MS = 60_000;
/** A member that does not report its status within this time counts as down. */
const STATUS_TIMEOUT_MS = 2000;
/** Maximum wait for an invitation on a machine that is already set up. A supervisor can leave standard input open. */
const INVITATION_READ_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 500;
const NODE_ARGS = ['--config', NODE_CONFIG_FILE];
const RESET_ADVICE = "run `concord-node reset`, which deletes this machine's node and its data";
const STDIN_PATH_PATTERN = /^(-|\/dev\/stdin|\/dev\/fd\/0|\/proc\/self\/fd\/0)$/;

type RunNode = (args: string[]) => void;

/** Sets this machine up, or finishes an interrupted setup. @throws ConcordError */
export async function setUp(args: readonly string[], run: RunNode): Promise<void> {
  const options = parseSetupOptions(args);
  if (options.updateService) return updateService();
  const record = readSetupRecord();
  if (isMachineSetUp() && !isSetupUnfinished(record)) return await handleExistingSetup(options, run);
  if (process.getuid?.() !== 0) throw usageError('setup writes to /etc: run it with sudo');
  // The service user must be able to read the settings, whatever the caller's umask is.
  process.umask(0o022);
  checkCanStoreSecret(invokingUser());
  const requested = validateOptions(options);
  if (record !== null && !record.isFinished && (await canUndoSetup())) await undoSetup(record);
  if (isMachineSetUp()) {
    checkSameSettings(options, requested);
    await consumePipedInvitation(options);
  } else {
    const invitation = STDIN_PATH_PATTERN.test(options.from ?? '') ? '' : await readInvitationLine(process.stdin);
    const plan = invitation === '' ? await planFirstNode(options) : await planJoiningNode(invitation, options);
    if (hasSystemd()) buildServiceUnit(plan.config);
    await install(plan, options.from);
  }
  await finishSetup(run);
}

function printLine(text: string): void {
  process.stdout.write(`${text}\n`);
}

/** Reads the settings as the systemd service sees them, without the caller's environment variables. */
function readSettings() {
  try {
    return resolveConfig(NODE_ARGS, '', { ...readHostEnvironment(), variables: {} });
  } catch (error) {
    const advice = 'Correct that file, or undo the setup with `concord-node reset --yes`';
    throw new ConcordError('BAD_CONFIG', `${(error as Error).message}. ${advice}`);
  }
}

/** True if setup was interrupted. Release 0.2.0 kept no setup record, so a missing systemd unit is its sign. */
function isSetupUnfinished(record: SetupRecord | null): boolean {
  return record === null ? hasSystemd() && !existsSync(UNIT_FILE) && isConfigWrittenBySetup() : !record.isFinished;
}

/** True if the node of an unfinished setup has never run, so that nothing is lost by undoing that setup. */
async function canUndoSetup(): Promise<boolean> {
  if (!isMachineSetUp()) return true;
  const { config } = readSettings();
  const identity = await readStoredIdentity(config.data);
  return config.peers.has(config.id) && identity !== null && !hasMembersDigest(identity);
}

function checkSameSettings(options: SetupOptions, requested: NodeConfig): void {
  const { config } = readSettings();
  const name = SETTING_OPTIONS.find((option) => options[option] !== undefined && requested[option] !== config[option]);
  if (name === undefined) return;
  const advice = `omit --${name} to finish that setup, or run \`concord-node reset --yes\` to start again`;
  throw usageError(`an unfinished setup has set ${name} to "${config[name]}": ${advice}`);
}

async function handleExistingSetup(options: SetupOptions, run: RunNode): Promise<void> {
  if (options.from !== undefined)
    throw usageError(
      `nothing was restored, because this machine is already set up (see ${NODE_CONFIG_FILE}). To restore the backup, ` +
        `first ${RESET_ADVICE}. To keep this machine's node, omit --from`,
    );
  const isInvited = await consumePipedInvitation(options);
  if (process.getuid?.() === 0 && isConfigWrittenBySetup()) {
    const { config } = readSettings();
    const identity = await readStoredIdentity(config.data);
    if (identity === null || !hasMembersDigest(identity)) throw lostDataError(config, 'this machine is already set up');
  }
  printLine(`this machine is already set up (see ${NODE_CONFIG_FILE}): nothing was changed`);
  if (isInvited) printLine(`the invitation was ignored. To use it, first ${RESET_ADVICE}`);
  if (hasSystemd()) return;
  // Ignore an error from `isNodeRunning`, because starting the node reports the same error.
  if (await isNodeRunning().catch(() => false)) printLine('its node is already running');
  else run(NODE_ARGS);
}

async function isNodeRunning(): Promise<boolean> {
  return await isDirectoryLocked(resolveConfig(NODE_ARGS, '', readHostEnvironment()).config.data, 'node');
}

/**
 * Returns true if an invitation was piped to a machine that is already set up, as when its setup is repeated.
 * @throws ConcordError USAGE if the invitation is from another cluster
 */
async function consumePipedInvitation({ from }: SetupOptions): Promise<boolean> {
  if (STDIN_PATH_PATTERN.test(from ?? '') || process.stdin.isTTY) return false;
  const timer = setTimeout(() => process.stdin.destroy(), INVITATION_READ_TIMEOUT_MS);
  const invitation = await readInvitationLine(process.stdin).catch(() => '');
  clearTimeout(timer);
  if (invitation === '') return false;
  // Only root can read the certificate, so ignore a failure of this check.
  if (!(await isFromOtherCluster(invitation).catch(() => false))) return true;
  throw usageError(
    `the invitation was ignored: this machine is set up for another or a former cluster, see ${NODE_CONFIG_FILE}. To join, ` +
      `first ${RESET_ADVICE}. To keep this machine's node, run setup without the invitation`,
  );
}

async function isFromOtherCluster(invitation: string): Promise<boolean> {
  const { secret } = parseInvitation(invitation);
  const credentials = await readCertificates(readSettings().config);
  return (
    credentials === null ||
    credentials.name !== secret.tls_name ||
    !credentials.authorities.some((id) => id.equals(secret.authorityId))
  );
}

function updateService(): void {
  if (process.getuid?.() !== 0) throw usageError('setup writes to /etc: run it with sudo');
  if (!isMachineSetUp() || !existsSync(UNIT_FILE))
    throw usageError('this machine has no service to update: run `concord-node setup` without the flag');
  writeUnit(buildServiceUnit(readSettings().config));
  printLine(`✓ ${UNIT_FILE} is up to date. It applies from the next start: sudo systemctl restart ${SERVICE_NAME}`);
}

/** Starts the node and makes the caller an operator. Each step can be repeated. */
async function finishSetup(run: RunNode): Promise<void> {
  const resolved = readSettings();
  const { config } = resolved;
  checkBootstrap(resolved);
  if (hasSystemd()) {
    writeUnit(buildServiceUnit(config));
    startService();
  } else {
    await checkNodeStopped(config.data);
    run(NODE_ARGS);
  }
  const result = await completeJoin(config, config.peers.has(config.id)).catch((error: Error) => {
    const log = hasSystemd() ? `\`journalctl -u ${SERVICE_NAME}\`` : "the node's log";
    const advice = `See ${log}. Then run setup again to finish, or \`concord-node reset --yes\` to undo it`;
    throw new ConcordError('START_FAILED', `the setup of ${config.id} is unfinished: ${error.message}. ${advice}`);
  });
  const record = readSetupRecord();
  if (record !== null) writeSetupRecord({ ...record, isFinished: true });
  printLine(result);
}

/** Returns the first line of standard input, or '' if the input is a terminal or empty. */
async function readInvitationLine(input: NodeJS.ReadStream): Promise<string> {
  if (input.isTTY) return '';
  let bytes = Buffer.alloc(0);
  for await (const chunk of input) {
    bytes = Buffer.concat([bytes, chunk]);
    if (/\S.*\n/s.test(bytes.toString('latin1'))) break;
  }
  if (bytes.includes(0)) throw usageError(`the invitation on standard input is not UTF-8 text; ${UTF8_ADVICE}`);
  const line = bytes.toString().trim().split(/\r?\n/)[0] ?? '';
  // `echo $INVITATION` with an unset variable must not start a new cluster.
  if (line === '' && bytes.length > 0)
    throw usageError('the invitation on standard input is blank. To start a new cluster, add </dev/null');
  return line;
}

/** Waits until the node is a member and creates the operator. Returns the next steps as text for the user. */
async function completeJoin(config: NodeConfig, isFirst: boolean): Promise<string> {
  const credentials = await readCertificates(config);
  if (credentials === null) throw new ConcordError('START_FAILED', 'the node has no certificate');
  const { id, advertise: address, cluster: name } = config;
  await using cluster = await connectWhenJoined(credentials, address);
  const tlsIdentity = { tls_name: credentials.name, authorityId: credentials.rootId };
  const connectName = await createOperator(cluster, tlsIdentity, invokingUser(), { id, cluster: name, address });
  if (isFirst)
    return [
      readSetupRecord()?.data === null
        ? `✓ ${id} at ${address} resumed the cluster ${name} with the existing data in ${config.data}. ` +
          'Its certificate is new, so clients need new secrets'
        : `✓ ${id} at ${address} started the cluster ${name}`,
      ...formatJoinInstructions(formatInvitation(await createInvitation(cluster, tlsIdentity)))
        .split('\n')
        .map((line) => `  ${line}`),
      `  open the TUI:  concord --connect ${connectName}`,
    ].join('\n');
  return `✓ ${id} at ${address} is a member. ${await describeFaultTolerance(cluster)}`;
}

export async function describeFaultTolerance(cluster: Cluster): Promise<string> {
  const { replicas = REPLICAS_DEFAULT } = (await cluster.admin('status', {})).value as NodeState;
  if (replicas < 3)
    return `With a replication factor of ${replicas}, the cluster tolerates no node failure: see \`concord replicas\``;
  return cluster.members.length < 3
    ? 'Add a third machine to tolerate the failure of any one node'
    : await waitForReplicas(cluster);
}

/** Waits until each shard has three replicas. That takes seconds in a new cluster, and longer in a large one. */
async function waitForReplicas(cluster: Cluster): Promise<string> {
  process.stderr.write('the node has joined; waiting for shard replicas to move to it\n');
  const deadline = performance.now() + REPLICATION_TIMEOUT_MS;
  while (performance.now() < deadline) {
    const { value } = await cluster.read('shard.map', []);
    const isReplicated = (value as ResultOf<'shard.map'>).every(
      ([, replicas, , , settled]) => settled && replicas.length > 2,
    );
    const reports = await fetchReports(cluster);
    // Waits only for the quorums, because the copies of files can take hours.
    if (isReplicated && (computeQuorumMargins(reports).current?.nodes ?? 0) > 0)
      return (computeTolerance(reports).node_failures_left ?? 0) > 0
        ? 'The cluster tolerates the failure of any one node'
        : 'The cluster tolerates no node failure until more nodes have its files: see `concord health`';
    await sleep(POLL_INTERVAL_MS);
  }
  return 'The cluster will tolerate the failure of any one node once its replicas and files are in place: see `concord status`';
}

async function fetchReports(cluster: Cluster): Promise<ClusterReports> {
  const members = cluster.members.map(({ id }) =>
    cluster.admin('status', {}, { node: id, timeout_ms: STATUS_TIMEOUT_MS }).then(
      ({ value }) => ({ id, state: value as NodeState }),
      () => ({ id, state: null }),
    ),
  );
  return { groups: cluster.groups, members: await Promise.all(members) };
}

async function connectWhenJoined(credentials: Credentials, address: string): Promise<Cluster> {
  const env = { ...realEnv(), network: new TlsNetwork(credentials), osUser: invokingUserName() };
  const cluster = await connect({ nodes: [address], env, timeout_ms: NODE_START_TIMEOUT_MS });
  // The node can respond to this query only after it has joined.
  await listMembers(cluster, { timeout_ms: NODE_START_TIMEOUT_MS });
  return cluster;
}
