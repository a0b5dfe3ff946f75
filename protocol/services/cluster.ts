/**
 * The map of the cluster: who its members are, and where its shards shall live. Who votes in a group stands in the configuration of that group, which
 * follows the map (node/README.md).
 */
import { clamped, ranged } from '../bounds.js';
import { flag, list, named, oneOf, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { limited } from '../metric.js';
import { REPLICAS_MAX, ZONE_LENGTH_MAX } from '../replication.js';
import { OPERATE, READ_ALL } from '../rights.js';
import { command, read } from './service.js';

/** `leaving`: it still takes part, while what it has moves away; it gets nothing new. `removed`: all that is left is its name. */
export const MEMBER_STATES = ['member', 'leaving', 'removed'] as const;
export type MemberState = (typeof MEMBER_STATES)[number];

/** The names that nodes may have, and the same rule in words. */
export const NODE_ID = /^[A-Za-z][A-Za-z0-9_.-]{0,31}$/;
export const NODE_ID_RULE = 'a letter and up to 31 letters, digits, . _ -';

const id = text(LIMITS.id_length_max);
const address = text(LIMITS.address_length_max);
const incarnation = text(LIMITS.incarnation_length_max);
const index = named('index', u53);
const state = named('state', oneOf(...MEMBER_STATES));

// What results hold, by name.
const node = named('id', id);
const nodes = (what: string) => named(what, list(id, LIMITS.members_max));
const member = [node, named('address', address), named('incarnation', incarnation)] as const;
const MEMBER_ROWS = list(tuple(...member, state, index), LIMITS.member_names_max);

export const CLUSTER = {
  home: 'c',
  /** Members and their names are bounded by the protocol itself: LIMITS. */
  limits: {},
  metrics: {
    members: limited('nodes', ['group'], 'Members of the cluster, those that are leaving among them.'),
    member_names: limited('names', ['group'], 'Names of members and of removed ones; at the limit no new one joins.'),
  },
  operations: {
    'member.join': command(64, {
      since: 1,
      needs: OPERATE,
      grows: true,
      argument: tuple(id, address, incarnation),
      takes: 'join takes the id, address and incarnation of a node',
      result: tuple(
        named('cluster', text(LIMITS.name_length_max)),
        named('shards', u32),
        nodes('first members'),
        list(tuple(...member), LIMITS.members_max),
        index,
      ),
      meaning:
        '`[id, address, incarnation]` -> what a node has to know to take part: the full name of the cluster, how many shards there are, the ids of the first members, with which the log of every group begins, all members, and as of which entry that is so. Makes a node a member. Said again, it changes nothing; with another address, the member has moved there; one that was told to leave stays. A name belongs to one incarnation for ever: another one is refused with NAME_TAKEN.',
      text: ([of, at]) => `join ${of} at ${at}`,
    }),
    'member.move': command(176, {
      since: 4,
      needs: OPERATE,
      argument: tuple(id, address, incarnation),
      takes: 'move takes the id, address and incarnation of a member',
      result: flag,
      meaning:
        '`[id, address, incarnation]` -> whether the node is a member. Records the new address of a member. Unlike `member.join`, it never admits a node and never cancels a removal. Nodes send it when their address has changed.',
      text: ([of, at]) => `move ${of} to ${at}`,
    }),
    'member.leave': command(65, {
      since: 1,
      needs: OPERATE,
      argument: tuple(id),
      takes: 'leave takes the id of a member',
      result: state,
      meaning:
        '`[id]` -> `"leaving"`, or `"removed"` when it is gone: the member gets nothing new, and is removed when all that it has is elsewhere. LAST_MEMBER when no other would stay.',
      text: ([of]) => `leave ${of}`,
    }),
    'member.list': read(66, {
      since: 1,
      needs: READ_ALL,
      argument: tuple(),
      takes: 'list takes no argument',
      result: MEMBER_ROWS,
      meaning:
        '`[]`: all that ever were members, by id, their state `"member"`, `"leaving"` or `"removed"`, and the index of the entry that last made each a member. TOO_BIG if they do not fit one response: use `member.page`.',
      text: () => 'member.list',
    }),
    'member.page': read(68, {
      since: 4,
      needs: READ_ALL,
      argument: tuple(id, clamped('most', u32, LIMITS.member_names_max)),
      result: tuple(MEMBER_ROWS, named('more', flag)),
      meaning: '`[id after which to begin, most]` -> `[rows of member.list, whether more members follow]`.',
      text: () => 'member.page',
    }),
    'member.zone': command(170, {
      since: 4,
      needs: OPERATE,
      argument: tuple(id, named('zone', text(ZONE_LENGTH_MAX))),
      result: named('changed', flag),
      meaning:
        '`[id, zone]` -> whether the zone of the member has changed; `""` is no zone. A node sends it whenever the map differs from its `zone` setting. UNKNOWN_NODE if the node is not a member.',
      text: ([of, zone]) => (zone === '' ? `${of} has no zone` : `${of} is in zone ${zone}`),
    }),
    'shard.replicas': command(171, {
      since: 4,
      needs: OPERATE,
      argument: tuple(ranged('replicas', u32, 1, REPLICAS_MAX)),
      result: named('previous', u32),
      meaning:
        '`[replicas]` -> the previous replication factor. Sets the replication factor. The shards then move in the background, each to that many members or to all members if there are fewer: see `shard.map`.',
      text: ([replicas]) => `replicas ${replicas}`,
    }),
    'shard.map': read(67, {
      since: 1,
      needs: READ_ALL,
      argument: tuple(),
      takes: 'map takes no argument',
      result: list(
        tuple(
          named('shard', text(LIMITS.group_length_max)),
          nodes('replicas'),
          named('leader', id),
          named('epoch', u53),
          named('settled', flag),
        ),
        LIMITS.shards_max,
      ),
      meaning:
        '`[]`: by shard, the ids that shall have a replica of it, and which of them shall lead it, or `""`; settled once the group has followed. The epoch rises with every change.',
      text: () => 'shard.map',
    }),
  },
} as const;
