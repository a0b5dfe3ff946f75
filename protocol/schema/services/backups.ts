/** Declares the backup service. It replicates the time of the last complete backup, so every node can report it. */

import { flag, named, text, u53 } from '../../encoding/fields.js';
import { identifier, ranged } from '../primitives/bounds.js';
import { gauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { BACKUP_ACCESS, OPERATE_ACCESS } from '../primitives/permissions.js';
import { command } from './service.js';

export const SELECTION_LENGTH_MAX = 1024;
export const ARCHIVE = param(
  'archive',
  ranged('archive', text(64), 1, 64),
  'the SHA-256 of the backup, in hexadecimal',
);

export const BACKUP_SERVICE = {
  home: 'c',
  limits: {},
  metrics: {
    last_backup_time_seconds: gauge(
      'seconds',
      [],
      'Unix time at which the last complete backup finished, or 0 if there has been none.',
    ),
  },
  operations: {
    'backup.done': command(182, {
      since: 4,
      needs: BACKUP_ACCESS,
      argument: params(param('client_time', identifier('client_time', u53), "the client's time in ms since 1970")),
      result: named('recorded time', u53),
      description:
        "Records the time at which a complete backup was written. Result: the recorded time. If the cluster knows the wall-clock time, it records its own time instead of the client's.",
      text: () => 'backup completed',
    }),
    'backup.restore': command(248, {
      since: 10,
      needs: OPERATE_ACCESS,
      argument: params(ARCHIVE, param('selection', text(SELECTION_LENGTH_MAX), 'the flags that select the data')),
      result: flag,
      description:
        'Records in the audit log that the caller begins to copy data from a backup, and changes nothing. Result: true.',
      text: ({ archive, selection }) => `restore ${archive} ${selection}`,
    }),
  },
} as const;
