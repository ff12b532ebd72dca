import type { Route } from '../../lib';
import { Overview } from './overview';

export const routes: Route[] = [{ path: '/', render: () => <Overview /> }];
