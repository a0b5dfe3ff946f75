/**
 * A stub CLI client that tests can kill. It attaches to the supervisor, prints the cluster and its nodes as one JSON
 * line, and keeps running.
 */
import { attachOrStartSupervisor } from '../../../tui/supervisor/attach.js';

const supervisor = await attachOrStartSupervisor(JSON.parse(process.argv[2] ?? '{}'));
process.stdout.write(`${JSON.stringify({ cluster: supervisor.cluster, nodes: supervisor.nodes })}\n`);
