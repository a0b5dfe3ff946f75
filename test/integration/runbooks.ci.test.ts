/** Backs up and restores a cluster with the commands of node/docs/backup.md. */
import { BACKUP } from '../machines/runbooks/backup.js';
import { defineRunbookTests } from '../machines/runbooks/define-tests.js';

defineRunbookTests([BACKUP]);
