/** `concord-node reset`: undoes `concord-node setup`, so that the machine can join or start a cluster again. */
import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { Command } from 'commander';
import { parse } from 'yaml';
import { listMembers } from '../../../protocol/client/admin/listings.js';
import { type Cluster, connect } from '../../../protocol/client/index.js';
import { NODE_CONFIG_FILE } from '../../../protocol/config/settings.js';
import { isDirectoryLocked } from '../../../protocol/platform/directory-lock.js';
import { realEnv } from '../../../protocol/platform/real-env.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { readCredentials } from '../../../protocol/tls/certificate-files.js';
import { TlsNetwork } from '../../../protocol/tls/network.js';
import type { Identity } from '../../storage/identity.js';
import { type NodeConfig, readConfig, readHostEnvironment } from '../config/config.js';
import { defaultStateHome, removeClusterRecord } from '../startup/cluster-record.js';
import { usageError } from '../startup/load-identity.js';
import { isConfigWrittenBySetup, isMachineSetUp } from './config-files.js';
import { checkNodeStopped, isNodeDirectory, readStoredIdentity } from './data-directory.js';
import { checkLastCopies } from './last-copies.js';
import { invokingUser, removeOperatorSecret } from './operator.js';
import { DEFAULT_DATA, parseCommand } from './options.js';
import { validateOptions } from './plan.js';
import { readSetupRecord, undoSetup } from './record.js';
import { hasSystemd } from './systemd-service.js';

const MEMBERSHIP_TIMEOUT_MS = 5000;
const STATUS_TIMEOUT_MS = 3000;

/** Runs `concord-node reset` with these command-line arguments. @throws ConcordError */
export async function resetMachine(args: readonly string[]): Promise<void> {
  const command = new Command('concord-node reset')
    .description("Undo setup: delete the node's service, settings, certificate and data from this machine.")
    .option('--yes', 'confirm the deletion')
    .option('--force', 'reset even if the node is still a member, or its cluster does not respond');
  const { yes, force } = parseCommand<{ yes?: true; force?: true }>(command, args);
  if (process.getuid?.() !== 0) throw usageError('reset changes /etc: run it with sudo');
  const record = readSetupRecord();
  if (record === null && !isMachineSetUp()) {
    process.stdout.write('this machine is not set up: nothing was changed\n');
    return;
  }
  if (record === null && !isConfigWrittenBySetup())
    throw usageError(
      `${NODE_CONFIG_FILE} was not written by \`concord-node setup\`: remove this node's files yourself`,
    );
  // The operator may have moved the data since setup, so the settings take precedence over the setup record.
  const config = isMachineSetUp() ? readSettings() : null;
  const configuredData = config?.data ?? record?.data ?? null;
  const data =
    configuredData !== null && isNodeDirectory(configuredData, configuredData === record?.data) ? configuredData : null;
  const keptNotice =
    data === configuredData
      ? ''
      : `Nothing in ${configuredData} is deleted, because it has no identity.json of a node. `;
  const loss = config === null || data === null ? '' : await checkLastCopies(config, () => fetchState(config));
  const lossNotice = loss === '' ? '' : `Warning: ${loss}. `;
  const warning = config === null || force ? '' : await checkMemberRemoved(config, lossNotice);
  if (configuredData !== null && !hasSystemd()) await checkNodeStopped(configuredData);
  if (!yes) {
    const targets = `the node's service, settings and certificate${data === null ? '' : `, and its data in ${data}`}`;
    throw usageError(`this deletes ${targets}. ${keptNotice}${warning}${lossNotice}Confirm with --yes`);
  }
  if (loss !== '') process.stderr.write(`warning: ${loss}\n`);
  await undoSetup({ directories: data === DEFAULT_DATA ? [data] : [], createsUser: false, ...record, data });
  if (configuredData !== null) removeClusterRecord(configuredData);
  if (config !== null) {
    const user = invokingUser();
    removeOperatorSecret(user, config);
    // That user can have started the node by hand before `setup` resumed it.
    removeClusterRecord(config.data, defaultStateHome(user.home));
  }
  process.stdout.write(`✓ ${config?.id ?? 'the unfinished setup'} was deleted from this machine\n`);
  if (keptNotice !== '') process.stdout.write(`  ${keptNotice}If it holds a node's files, delete them yourself\n`);
}

/** Reads the node's settings leniently, because release 0.2.0 could write invalid ones that must not block a reset. */
function readSettings(): NodeConfig {
  try {
    return readConfig(['--config', NODE_CONFIG_FILE], '', { ...readHostEnvironment(), variables: {} });
  } catch (error) {
    const { id, data } = Object(parse(readFileSync(NODE_CONFIG_FILE, 'utf8'))) as Record<string, unknown>;
    if (typeof id !== 'string' || typeof data !== 'string') throw error;
    return validateOptions({ id, data: resolve(dirname(NODE_CONFIG_FILE), data) });
  }
}

/**
 * Returns a warning to show before a reset, or ''. A refusal includes `loss`, which is a sentence or ''.
 * @throws ConcordError USAGE if the cluster may need the data
 */
async function checkMemberRemoved(config: NodeConfig, loss: string): Promise<string> {
  const { id, data } = config;
  const identity = await readStoredIdentity(data).catch((error: Error) => {
    throw usageError(
      `cannot determine whether ${id} is still a member (${error.message}). ${loss}To reset it anyway, add --force`,
    );
  });
  if (identity === null || !identity.bootstrapped) return '';
  const others = Object.keys(identity.members);
  if (others.length === 0) return `${id} is the only node, so this deletes its cluster: take a backup first. `;
  const isMember = await isStillMember(config, identity).catch((error: Error) => {
    throw usageError(
      `cannot ask ${others.join(', ')} whether ${id} is still a member (${error.message}). ${loss}${data} may hold the ` +
        'last copy of some data: save it with `concord-node recover`. To reset the node anyway, add --force',
    );
  });
  if (!isMember) return '';
  throw usageError(
    `${id} is still a member. ${loss}Run \`concord remove ${id}\` first, so that its data moves to other nodes`,
  );
}

async function isStillMember(config: NodeConfig, identity: Identity): Promise<boolean> {
  await using cluster = await connectTo(config, listOtherAddresses(config, identity), MEMBERSHIP_TIMEOUT_MS);
  const { rows } = await listMembers(cluster);
  return rows.some(([, , incarnation, state]) => incarnation === identity.incarnation && state !== 'removed');
}

/** Returns the state of this node or of another member, which needs no quorum. @throws if none responds */
async function fetchState(config: NodeConfig): Promise<NodeState> {
  const identity = await readStoredIdentity(config.data);
  const own = (await isDirectoryLocked(config.data, 'node')) ? [config.advertise || config.listen] : [];
  const others = identity === null ? [] : listOtherAddresses(config, identity);
  await using cluster = await connectTo(config, [...own, ...others], STATUS_TIMEOUT_MS);
  return (await cluster.admin('status', {})).value as NodeState;
}

/** A member can have moved since `peers` was written, so its recorded address counts too. */
function listOtherAddresses({ peers }: NodeConfig, { members, addresses }: Identity): string[] {
  return Object.keys(members).flatMap((other) => [addresses[other] ?? [], peers.get(other) ?? []].flat());
}

function connectTo(config: NodeConfig, nodes: string[], timeout_ms: number): Promise<Cluster> {
  return connect({ nodes, env: { ...realEnv(), network: new TlsNetwork(readCredentials(config)) }, timeout_ms });
}
