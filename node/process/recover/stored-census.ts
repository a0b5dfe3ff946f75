/** Reads from a stopped node's data directory which members had copies of files when the node stopped. */
import type { FileCensus } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { Environment } from '../../environment/environment.js';
import { FileService } from '../../services/files/file-service.js';
import { identifyDirectories } from './directories.js';
import { replayReplica } from './replay-replica.js';
import { SurvivingNode } from './survivor.js';

/**
 * Returns null if the directory has no intact replica of the coordination group. `scratch` is an empty directory with
 * space for a copy of the state store. @throws if the node is running, or its data cannot be read
 */
export async function readStoredCensus(env: Environment, data: string, scratch: string): Promise<FileCensus | null> {
  const [member] = await identifyDirectories([data], () => {});
  if (member === undefined) return null;
  const { identity } = member;
  const node = new SurvivingNode(env, data, identity, `${scratch}/base`);
  try {
    await node.open();
    const replica = node.replicas.get(COORDINATION_GROUP);
    if (replica === undefined) return null;
    const { machine } = await replayReplica(env, replica, (position) =>
      (identity.skipped ?? []).some(
        ([group, index, term]) => group === COORDINATION_GROUP && index === position.index && term === position.term,
      ),
    );
    const census = machine.service(FileService)?.census;
    census?.catchUp(Number.POSITIVE_INFINITY);
    return census?.summary ?? null;
  } finally {
    await node.close();
  }
}
