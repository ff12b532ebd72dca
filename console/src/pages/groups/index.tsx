// Classic, consumer, share and streams groups.
import type { Route } from '../../lib';
import { GroupPage } from './group';
import { GroupList } from './list';
import './style.css';

export const routes: Route[] = [
  { path: '/groups', render: () => <GroupList /> },
  { path: '/groups/:group/:tab?', render: ({ group = '', tab = 'offsets' }) => <GroupPage name={group} tab={tab} /> },
];
