/** Declares the backup service. It replicates the time of the last complete backup, so every node can report it. */

import { named, u53 } from '../../encoding/fields.js';
import { identifier } from '../primitives/bounds.js';
import { gauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { BACKUP_ACCESS } from '../primitives/permissions.js';
import { command } from './service.js';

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
  },
} as const;
