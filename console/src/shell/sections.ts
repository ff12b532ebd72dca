// The console's sections, in the order of the navigation.
import { Braces, Layers, LayoutDashboard, Plug, ScrollText, Server, Shield, Users } from 'lucide';
import { routes as audit } from '../pages/audit';
import { routes as clients } from '../pages/clients';
import { routes as groups } from '../pages/groups';
import { routes as nodes } from '../pages/nodes';
import { routes as overview } from '../pages/overview';
import { routes as schemas } from '../pages/schemas';
import { routes as security } from '../pages/security';
import { routes as topics } from '../pages/topics';
import { t } from './text';

/** `key` is the shortcut that follows `g`. */
export const SECTIONS = [
  { label: t.sections.overview, to: [], icon: LayoutDashboard, key: 'o', routes: overview },
  { label: t.sections.topics, to: ['topics'], icon: Layers, key: 't', routes: topics },
  { label: t.sections.groups, to: ['groups'], icon: Users, key: 'g', routes: groups },
  { label: t.sections.schemas, to: ['schemas'], icon: Braces, key: 's', routes: schemas },
  { label: t.sections.nodes, to: ['nodes'], icon: Server, key: 'n', routes: nodes },
  { label: t.sections.clients, to: ['clients'], icon: Plug, key: 'c', routes: clients },
  { label: t.sections.security, to: ['security'], icon: Shield, key: 'a', routes: security },
  { label: t.sections.audit, to: ['audit'], icon: ScrollText, key: 'l', routes: audit },
];

export const ROUTES = SECTIONS.flatMap((section) => section.routes);
