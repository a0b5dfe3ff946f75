/** All routes that need a client, by their section in Swagger UI. */
import { FILE_ROUTES } from './file-routes.js';
import { JOB_ROUTES } from './job-routes.js';
import { KEY_ROUTES } from './key-routes.js';
import { LOCK_ROUTES } from './lock-routes.js';
import { STATUS_ROUTE } from './status-route.js';
import { WORKER_ROUTES } from './worker-routes.js';

export const ROUTES_BY_TAG = {
  Jobs: JOB_ROUTES,
  Workers: WORKER_ROUTES,
  Locks: LOCK_ROUTES,
  Cache: KEY_ROUTES,
  Files: FILE_ROUTES,
  Cluster: [STATUS_ROUTE],
};
