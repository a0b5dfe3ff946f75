/** Declares the cluster map: the members and each shard's intended nodes, which its Raft configuration follows. */

import { flag, list, named, oneOf, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { clamped, identifier, quantity, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { MONITOR_ACCESS, OPERATE_ACCESS } from '../primitives/permissions.js';
import { REPLICAS_MAX, ZONE_LENGTH_MAX } from '../primitives/replication.js';
import { command, read } from './service.js';

/** `leaving`: still a member while its replicas move away, but gets no new ones. `removed`: only its ID remains. */
export const MEMBER_STATES = ['member', 'leaving', 'removed'] as const;
export type MembershipState = (typeof MEMBER_STATES)[number];

export const NODE_ID_PATTERN = /^[A-Za-z][A-Za-z0-9_.-]{0,31}$/;
export const NODE_ID_RULE = 'a letter followed by up to 31 letters, digits, dots, underscores or hyphens';

const id = text(LIMITS.id_length_max);
const address = text(LIMITS.address_length_max);
const incarnation = text(LIMITS.incarnation_length_max);
const index = named('index', u53);
const state = named('state', oneOf(...MEMBER_STATES));

const node = named('id', id);
const nodeList = (label: string) => named(label, list(id, LIMITS.members_max));
const member = [
  param('id', node, 'the ID of the node'),
  param('address', named('address', address), 'the address of the node'),
  param('incarnation', named('incarnation', incarnation), "the random ID of the node's data directory"),
] as const;
export const MEMBER_ROW = params(
  ...member,
  param('state', state, 'the state of the member'),
  param('index', index, 'the log entry that last admitted the member'),
);

const MEMBER_ROWS = list(MEMBER_ROW, LIMITS.member_names_max);

export const SHARD_ROW = params(
  param('shard', named('shard', text(LIMITS.group_length_max)), 'the name of the shard'),
  param('replicas', nodeList('replicas'), 'the nodes that should have a replica'),
  param('leader', named('leader', id), 'the preferred leader, or `""`'),
  param('epoch', named('epoch', u53), 'the number of the placement'),
  param('isSettled', named('settled', flag), 'true once the shard has reached the placement'),
);

const NODE_ID = param('id', id, 'the node ID');
export const JOINING_NODE = params(
  NODE_ID,
  param('address', address, 'the address of the node'),
  param('incarnation', incarnation, "the random ID of the node's data directory"),
);

export const CLUSTER_SERVICE = {
  home: 'c',
  /** The limits on members and node IDs are in `LIMITS`. */
  limits: {},
  metrics: {
    members: limitedGauge('nodes', ['group'], 'Members of the cluster, including those that are leaving.'),
    member_names: limitedGauge(
      'names',
      ['group'],
      'Node IDs that the cluster has ever used, including those of removed members. At the limit, no new node can join.',
    ),
  },
  operations: {
    'member.join': command(64, {
      since: 1,
      needs: OPERATE_ACCESS,
      argument: JOINING_NODE,
      result: tuple(
        named('cluster', text(LIMITS.name_length_max)),
        named('shards', u32),
        nodeList('initial members'),
        list(tuple(...member), LIMITS.members_max),
        index,
      ),
      description:
        'Adds a node to the cluster. Result: `[full cluster name, shard count, initial members, current members, index]`. The log of every Raft group starts with the initial members. `index` is the log entry as of which the member list is current. The command is idempotent. For an existing member, it records a changed address and cancels a removal in progress. A node ID belongs to one incarnation permanently: joining with another fails with `NAME_TAKEN`.',
      text: ({ id, address }) => `join ${id} at ${address}`,
      summary: ({ id, address }) => `${id} joins the cluster at ${address}`,
    }),
    'member.move': command(176, {
      since: 4,
      needs: OPERATE_ACCESS,
      argument: JOINING_NODE,
      result: flag,
      description:
        'Records the new address of a cluster member. A node sends it when its address has changed. Result: whether the node is a member. Unlike `member.join`, it never admits a node and never cancels a removal.',
      text: ({ id, address }) => `move ${id} to ${address}`,
      summary: ({ id, address }) => `${id} has the new address ${address}`,
    }),
    'member.leave': command(65, {
      since: 1,
      needs: OPERATE_ACCESS,
      argument: params(
        NODE_ID,
        param('keep_files', flag, 'keep the member while it has the only copy of a file, even if it goes down', {
          default: false,
          since: 9,
        }),
      ),
      result: state,
      description:
        'Starts to remove a member from the cluster. The member gets no new replicas, and is removed when all its data has moved, or without its files if it is down. Repeating the command changes `keep_files`. Result: `"leaving"`, or `"removed"` once the removal is complete. Fails with `LAST_MEMBER` if no other member would remain.',
      text: ({ id: nodeId }) => `leave ${nodeId}`,
      summary: ({ id: nodeId }) => `start to remove ${nodeId} from the cluster`,
    }),
    'member.list': read(66, {
      since: 1,
      needs: MONITOR_ACCESS,
      argument: params(),
      result: MEMBER_ROWS,
      description:
        'Lists all current and former members of the cluster, in ID order. Result: one row per member, whose state is `"member"`, `"leaving"` or `"removed"`. If the rows do not fit one response, the read fails with `TOO_BIG`: use `member.page`.',
      text: () => 'member.list',
    }),
    'member.page': read(68, {
      since: 4,
      needs: MONITOR_ACCESS,
      argument: params(
        param('after', id, 'the node ID after which to start'),
        param('most', clamped('most', u32, LIMITS.member_names_max), 'the page size'),
      ),
      result: tuple(MEMBER_ROWS, named('more', flag)),
      description:
        'Lists the current and former members of the cluster, one page at a time. Result: `[rows as in member.list, whether more members follow]`.',
      text: () => 'member.page',
    }),
    'member.zone': command(170, {
      since: 4,
      needs: OPERATE_ACCESS,
      argument: params(NODE_ID, param('zone', named('zone', text(ZONE_LENGTH_MAX)), 'the zone, or `""` for none')),
      result: named('changed', flag),
      description:
        'Sets the zone (failure domain) of a member. A node sends it whenever the zone that the cluster has recorded differs from its own `zone` setting. Result: whether the zone changed. Fails with `UNKNOWN_NODE` if the node is not a member.',
      text: ({ id, zone }) => (zone === '' ? `${id} has no zone` : `${id} is in zone ${zone}`),
    }),
    'member.drain': command(172, {
      since: 9,
      needs: OPERATE_ACCESS,
      argument: params(NODE_ID, param('drained', flag, 'true to drain the member, false to undo the drain')),
      result: named('changed', flag),
      description:
        'Drains a member, or undoes the drain. Leaderships, cached keys and file transfers avoid a drained member, which keeps its replicas and its vote. Result: whether the state changed. Fails with `UNKNOWN_NODE` if the node is not a member.',
      text: ({ id: nodeId, drained }) => (drained ? `drain ${nodeId}` : `undo the drain of ${nodeId}`),
    }),
    'member.slow': command(173, {
      since: 9,
      needs: OPERATE_ACCESS,
      argument: params(
        NODE_ID,
        param('slow', flag, 'true to set the verdict, false to clear it'),
        param('median_ms', quantity('median_ms', u32), "the member's median round-trip time to a majority"),
        param('tail_ms', quantity('tail_ms', u32), "the 90th percentile of the member's round-trip time to a majority"),
        param('others_ms', quantity('others_ms', u32), 'the same percentile among the fastest majority'),
        param('term', identifier('term', u53), 'the term of the leader that gave the verdict, or 0 for any term', {
          default: 0,
          since: 10,
        }),
      ),
      result: named('changed', flag),
      description:
        'Sets or clears the verdict that a member is slow. The leader of `c` sends it. A verdict that is logged in another term than `term` has no effect. Work avoids a slow member as it avoids a drained one. Result: whether the verdict changed. Fails with `UNKNOWN_NODE` if the node is not a member.',
      text: ({ id: nodeId, slow }) => `${nodeId} is ${slow ? 'slow' : 'no longer slow'}`,
    }),
    'shard.replicas': command(171, {
      since: 4,
      needs: OPERATE_ACCESS,
      argument: params(param('replicas', ranged('replicas', u32, 1, REPLICAS_MAX), 'the replication factor')),
      result: named('previous', u32),
      description:
        'Sets the replication factor: the number of replicas of each shard. Result: the previous replication factor. Each shard then moves in the background to that many members, or to all members if there are fewer. `shard.map` shows the progress.',
      text: ({ replicas }) => `replicas ${replicas}`,
    }),
    'shard.map': read(67, {
      since: 1,
      needs: MONITOR_ACCESS,
      argument: params(),
      result: list(SHARD_ROW, LIMITS.shards_max),
      description:
        'Returns the nodes on which each shard should be placed. Result: one row per shard. The epoch increases with every change of the placement.',
      text: () => 'shard.map',
    }),
  },
} as const;
