/** The route of the cluster's status. */
import * as z from 'zod';
import { computeTolerance } from '../../../protocol/schema/failure-tolerance.js';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { findLeaderId, statusTimeoutMs } from '../../health/cluster-status.js';
import { describeProblems } from '../../health/problems.js';
import { nodeRows } from '../../health/status-rows.js';
import { compareNames } from '../../syntax/names.js';
import { badRequest } from '../problems.js';
import { defineRoute } from '../route.js';

const NODE = z.object({
  id: z.string(),
  address: z.string(),
  state: z.string().describe('`up`, `leaving`, or `down` if the node did not respond to the gateway.'),
  role: z
    .string()
    .nullable()
    .describe('Such as `leader` or `follower`, or `none` without a replica of the Raft group.'),
  term: z.int().nullable(),
  commit: z.int().nullable().describe('The commit index.'),
});

const TOLERANCE = z
  .object({
    node_failures: z
      .int()
      .describe('The node failures that the cluster survives if all nodes are up; 0 without a quorum.'),
    node_failures_left: z
      .int()
      .nullable()
      .describe('The further node failures that it survives now, if it has a quorum.'),
    zone_failures: z
      .int()
      .nullable()
      .describe('The zone failures that it survives if all nodes are up, if it has zones; 0 without a quorum.'),
    zone_failures_left: z.int().nullable().describe('The further zone failures that it survives now.'),
    limited_by_files: z.boolean().describe('True while files have fewer copies than the Raft groups need.'),
  })
  .describe('The failures after which all commands still work, and every file has a copy.');

export const STATUS_ROUTE = defineRoute({
  id: 'getStatus',
  method: 'GET',
  path: '/status',
  summary: "Show each node's role, term and commit index, and the cluster's health",
  query: {
    group: z
      .string()
      .default(COORDINATION_GROUP)
      .describe('The Raft group: `c` for locks and files, or a shard such as `s0`.'),
  },
  result: z.object({
    cluster: z.string(),
    group: z.string(),
    leader: z.string().nullable(),
    nodes: z.array(NODE),
    groups: z.array(z.string()),
    problems: z.array(z.string()).describe('What `concord health` reports. Empty if the cluster is healthy.'),
    tolerance: TOLERANCE,
  }),
  async run({ cluster, query: { group }, options }) {
    const groups = [...cluster.groups];
    if (!groups.includes(group)) throw badRequest(`\`group\` must be one of ${groups.join(', ')}`);
    const errors: { code?: string }[] = [];
    const known = cluster.members.filter(({ id }) => id !== '').sort((a, b) => compareNames(a.id, b.id));
    const members = await Promise.all(
      known.map(async ({ id, address, connected }) => {
        const timeout_ms = Math.min(options.timeout_ms, statusTimeoutMs(connected, performance.now()));
        const response = await cluster
          .admin('status', null, { node: id, timeout_ms })
          .catch((error) => void errors.push(error));
        return {
          id,
          address,
          condition: response ? 'up' : 'down',
          reason: '',
          state: (response?.value ?? null) as NodeState | null,
        };
      }),
    );
    const name = members.find(({ state }) => state !== null)?.state?.cluster;
    if (name === undefined)
      throw errors.find(({ code }) => code === 'FORBIDDEN') ?? cluster.connection.error ?? errors[0];
    const status = { cluster: name, groups, members };
    return {
      cluster: name,
      group,
      leader: findLeaderId(status, group),
      nodes: nodeRows(status, group).map((row) => NODE.parse(row)),
      groups,
      problems: describeProblems(status),
      tolerance: TOLERANCE.parse(computeTolerance(status)),
    };
  },
});
