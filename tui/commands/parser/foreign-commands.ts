/** Advice for Redis and etcdctl commands whose Concord equivalent needs more explanation than its name. */

import { advice, suggest, type Text } from '../../syntax/advice.js';
import type { CommandName } from './command-lookup.js';

export interface ForeignCommand {
  readonly names: readonly string[];
  /** The closest Concord command that can be typed at the prompt, if there is one. */
  readonly command?: CommandName;
  readonly advice: Text;
}

export const FOREIGN_COMMANDS: readonly ForeignCommand[] = [
  // Lower-case `put` and `get` are Concord commands, so the advice for them is shown only for PUT, GET and so on.
  {
    names: ['set', 'put', 'mset', 'hset', 'getset'],
    command: 'write',
    advice: advice`To set a key, use ${suggest('write <key> <value>')}`,
  },
  {
    names: ['get', 'mget', 'hget', 'hgetall', 'exists'],
    command: 'read',
    advice: advice`To get the value of a key, use ${suggest('read <key>')}`,
  },
  {
    names: ['setnx'],
    command: 'write',
    advice: advice`To set a key only if it does not exist, use ${suggest('write <key> <value> --if-version 0')}`,
  },
  {
    names: ['setex', 'psetex'],
    command: 'write',
    advice: advice`To make a key expire, use ${suggest('write <key> <value> --expire 60s')}`,
  },
  {
    names: ['lease'],
    command: 'write',
    advice: advice`To make a key expire, use ${suggest('write <key> <value> --expire 60s')}. To keep a key while a process runs, use ${suggest('register <key> <value>')}`,
  },
  {
    names: ['persist'],
    command: 'expire',
    advice: advice`To remove the expiry of a key, use ${suggest('expire <key> never')}`,
  },
  {
    names: ['incr', 'incrby', 'decr', 'decrby', 'decrement'],
    command: 'increment',
    advice: advice`To change a counter atomically, use ${suggest('increment <key> [by]')}, with a negative number to subtract`,
  },
  {
    names: ['txn', 'multi'],
    command: 'transaction',
    advice: advice`To change several keys atomically, use ${suggest('transaction <json>')}`,
  },
  {
    names: ['delete', 'unlink'],
    command: 'del',
    advice: advice`Use ${suggest('del <key>')} for a key, ${suggest('rm <path>')} for a file, or ${suggest('queue <queue> delete')} for a queue`,
  },
  {
    names: ['lpush', 'rpush', 'xadd'],
    command: 'produce',
    advice: advice`To add a message to a queue, use ${suggest('produce <queue> <body>')}`,
  },
  {
    names: ['lpop', 'rpop'],
    command: 'consume',
    advice: advice`To remove the next message from a queue, use ${suggest('consume <queue> --auto-ack')}`,
  },
  {
    names: ['blpop', 'brpop', 'xread', 'xreadgroup'],
    command: 'consume',
    advice: advice`To wait for a message, use ${suggest('consume <queue> --wait 30s')}, and then ${suggest('ack <receipt>')} or pass --auto-ack`,
  },
  {
    names: ['lrange', 'xrange'],
    command: 'peek',
    advice: advice`To list the messages in a queue, use ${suggest('peek <queue>')}`,
  },
  {
    names: ['ping', 'endpoint', 'alarm'],
    command: 'health',
    advice: advice`To check the cluster, use ${suggest('health')} or ${suggest('status')}`,
  },
  {
    names: ['member'],
    command: 'nodes',
    advice: advice`Use ${suggest('nodes')} to list the members, and \`add\` or \`remove\` to change them`,
  },
  {
    names: ['snapshot', 'bgsave'],
    command: 'backup',
    advice: advice`To back up the cluster, use ${suggest('backup <file>')}`,
  },
  {
    names: ['acl', 'auth', 'role'],
    command: 'user',
    advice: advice`Use ${suggest('users')} to list permissions and \`user\` to change them. To log in, set CONCORD_SECRET`,
  },
  {
    names: ['move-leader'],
    command: 'transfer',
    advice: advice`To move the leadership of a Raft group, use ${suggest('transfer <node>')}`,
  },
];
