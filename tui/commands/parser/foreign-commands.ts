/** Advice for Redis and etcdctl commands whose Concord equivalent needs more explanation than its name. */
import type { CommandName } from './command-lookup.js';

export interface ForeignCommand {
  readonly names: readonly string[];
  /** The closest Concord command that can be typed at the prompt, if there is one. */
  readonly command?: CommandName;
  readonly advice: string;
}

export const FOREIGN_COMMANDS: readonly ForeignCommand[] = [
  // Lower-case `put` and `get` are Concord commands, so the advice for them is shown only for PUT, GET and so on.
  {
    names: ['set', 'put', 'mset', 'hset', 'getset'],
    command: 'write',
    advice: 'To set a key, use `write <key> <value>`',
  },
  {
    names: ['get', 'mget', 'hget', 'hgetall', 'exists'],
    command: 'read',
    advice: 'To get the value of a key, use `read <key>`',
  },
  {
    names: ['setnx'],
    command: 'write',
    advice: 'To set a key only if it does not exist, use `write <key> <value> --if-version 0`',
  },
  {
    names: ['setex', 'psetex'],
    command: 'write',
    advice: 'To make a key expire, use `write <key> <value> --expire 60s`',
  },
  {
    names: ['lease'],
    command: 'write',
    advice:
      'To make a key expire, use `write <key> <value> --expire 60s`. To keep a key while a process runs, use `register <key> <value>`',
  },
  { names: ['persist'], command: 'expire', advice: 'To remove the expiry of a key, use `expire <key> never`' },
  {
    names: ['incr', 'incrby', 'decr', 'decrby', 'decrement'],
    command: 'increment',
    advice: 'To change a counter atomically, use `increment <key> [by]`, with a negative number to subtract',
  },
  {
    names: ['txn', 'multi'],
    command: 'transaction',
    advice: 'To change several keys atomically, use `transaction <json>`',
  },
  {
    names: ['delete', 'unlink'],
    command: 'del',
    advice: 'Use `del <key>` for a key, `rm <path>` for a file, or `queue <queue> delete` for a queue',
  },
  {
    names: ['lpush', 'rpush', 'xadd'],
    command: 'produce',
    advice: 'To add a message to a queue, use `produce <queue> <body>`',
  },
  {
    names: ['lpop', 'rpop'],
    command: 'consume',
    advice: 'To remove the next message from a queue, use `consume <queue> --auto-ack`',
  },
  {
    names: ['blpop', 'brpop', 'xread', 'xreadgroup'],
    command: 'consume',
    advice: 'To wait for a message, use `consume <queue> --wait 30s`, and then `ack <receipt>` or pass --auto-ack',
  },
  { names: ['lrange', 'xrange'], command: 'peek', advice: 'To list the messages in a queue, use `peek <queue>`' },
  { names: ['ping', 'endpoint', 'alarm'], command: 'health', advice: 'To check the cluster, use `health` or `status`' },
  {
    names: ['member'],
    command: 'nodes',
    advice: 'Use `nodes` to list the members, and `add` or `remove` to change them',
  },
  { names: ['snapshot', 'bgsave'], command: 'backup', advice: 'To back up the cluster, use `backup <file>`' },
  {
    names: ['acl', 'auth', 'role'],
    command: 'user',
    advice: 'Use `users` to list permissions and `user` to change them. To log in, set CONCORD_SECRET',
  },
  {
    names: ['move-leader'],
    command: 'transfer',
    advice: 'To move the leadership of a Raft group, use `transfer <node>`',
  },
];
