// The documents of the API. `npm run types` generates `openapi.d.ts` from a node's OpenAPI document.

import type { components } from "./openapi";

type Schemas = components["schemas"];

export type Access = Schemas["Access"];
export type AccessRole = Schemas["AccessRole"];
export type Alert = Schemas["Alert"];
export type Certificate = Schemas["Certificate"];
export type Cluster = Schemas["Cluster"];
export type Container = Schemas["Container"];
export type ContainerExit = Schemas["ContainerExit"];
export type Data = Schemas["Data"];
export type ApiEvent = Schemas["Event"];
export type EventPage = Schemas["EventPage"];
export type Explanation = Schemas["Explanation"];
export type Federation = Schemas["Federation"];
export type DnsProvider = Schemas["DnsProvider"];
export type FloatingAddress = Schemas["FloatingAddress"];
export type HttpRoute = Schemas["HttpRoute"];
export type NodeLink = Schemas["Link"];
export type LogLine = Schemas["LogLine"];
export type ApiNode = Schemas["Node"];
export type Plan = Schemas["Plan"];
export type Problem = Schemas["Problem"];
export type Revision = Schemas["Revision"];
export type Service = Schemas["Service"];
export type Status = Schemas["Status"];
export type Subject = Schemas["Subject"];
export type Usage = Schemas["Usage"];
export type UsageHistory = Schemas["UsageHistory"];
export type VolumeBackedUp = Schemas["VolumeBackedUp"];
export type VolumeLocation = Schemas["VolumeLocation"];
export type VolumeProtection = Schemas["VolumeProtection"];
