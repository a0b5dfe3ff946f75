/** A terminal without a screen, as a process that a test can kill: attaches, prints one line of what it sees, stays. */
import { attachOrStartSupervisor } from '../../tui/cluster/attach.js';

const supervisor = await attachOrStartSupervisor(JSON.parse(process.argv[2] ?? '{}'));
process.stdout.write(`${JSON.stringify({ cluster: supervisor.cluster, nodes: supervisor.nodes })}\n`);
