//! A stand-in for EC2. Instance types and their prices on demand are the real ones; all else is made up.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, Mutex},
};

use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt, net::TcpListener};

use crate::{policy::now, wire};

pub const ZONES: [&str; 3] = ["us-west-2a", "us-west-2b", "us-west-2c"];
const FAMILIES: [&str; 18] =
    ["t3", "t3a", "t4g", "c5", "c5a", "c6g", "c6i", "c7g", "m5", "m5a", "m6a", "m6g", "m6i", "m7i", "r5", "r6g", "r6i", "g4dn"];
pub const SIZES: [&str; 6] = ["micro", "small", "medium", "large", "xlarge", "2xlarge"];
const SPOT_SHARE: f64 = 0.35;

#[derive(Default)]
pub struct Ec2 {
    pub types: BTreeMap<String, Value>,
    prices: BTreeMap<String, f64>,
    pub instances: BTreeMap<String, Instance>,
    /// Family, zone and capacity type without capacity.
    pub short: BTreeSet<[String; 3]>,
    /// The instance type and the zone of each reservation. It holds one instance.
    pub reservations: BTreeMap<String, [String; 2]>,
    /// The reservation of each launch template that has one, by the template's ID.
    targets: BTreeMap<String, String>,
}

pub struct Instance {
    pub kind: String,
    pub pool: String,
    pub launched: chrono::DateTime<chrono::Utc>,
    pub is_ended: bool,
    description: Value,
}

/// The parameters of a request, such as `InstanceId.1`.
struct Form(BTreeMap<String, String>);

impl Form {
    fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    /// Keys and values whose keys end in this way.
    fn ending<'a>(&'a self, end: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().filter_map(move |(key, value)| Some((key.strip_suffix(end)?, value.as_str())))
    }

    /// The values that begin in this way, whether they stand in a filter or in a list.
    fn ids<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a String> {
        self.0.values().filter(move |value| value.starts_with(start))
    }
}

impl Ec2 {
    /// Answers at the address that it returns, until the test ends.
    pub async fn start(folder: &Path) -> (Arc<Mutex<Self>>, String) {
        let read = |name| std::fs::read(folder.join(name)).unwrap();
        let mut types: BTreeMap<String, Value> = serde_json::from_slice(&read("types.json")).unwrap();
        types.retain(|name, _| name.split_once('.').is_some_and(|(family, size)| FAMILIES.contains(&family) && SIZES.contains(&size)));
        let ec2 = Arc::new(Mutex::new(Self { types, prices: serde_json::from_slice(&read("prices.json")).unwrap(), ..Self::default() }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let served = ec2.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let Some(request) = wire::read(&mut stream).await else { continue };
                let form = Form(form_urlencoded::parse(&request.body).into_owned().collect());
                let (status, body) = match served.lock().unwrap().answer(&form) {
                    Ok(answer) => (200, json!({format!("{}Response", form.get("Action")): answer})),
                    Err(code) => (400, json!({"Response": {"Errors": {"Error": {"Code": code, "Message": form.get("Action")}}}})),
                };
                let _gave_up = stream.write_all(format!("HTTP/1.1 {status} -\r\nConnection: close\r\n\r\n{}", xml(&body)).as_bytes()).await;
            }
        });
        (ec2, url)
    }

    /// Dollars an hour. A reservation is paid for anyway.
    pub fn price(&self, kind: &str, capacity: &str) -> f64 {
        match capacity {
            "spot" => self.prices[kind] * SPOT_SHARE,
            "reserved" => 0.0,
            _ => self.prices[kind],
        }
    }

    fn answer(&mut self, form: &Form) -> Result<Value, &'static str> {
        let offers = || self.types.keys().flat_map(|kind| ZONES.map(|zone| (kind, zone)));
        Ok(match form.get("Action") {
            "DescribeInstanceTypes" => set("instanceTypeSet", self.types.values().cloned()),
            "DescribeInstanceTypeOfferings" => set("instanceTypeOfferingSet", offers().map(|(kind, zone)| json!({"instanceType": kind, "location": zone}))),
            "DescribeSpotPriceHistory" => set("spotPriceHistorySet", offers().map(|(kind, zone)| {
                json!({"instanceType": kind, "availabilityZone": zone, "spotPrice": self.price(kind, "spot"), "timestamp": now()})
            })),
            "DescribeSubnets" => set("subnetSet", ZONES.map(|zone| {
                json!({"subnetId": format!("subnet-{}", &zone[8..]), "availabilityZone": zone, "availabilityZoneId": zone, "availableIpAddressCount": 4000, "vpcId": "vpc-1"})
            })),
            "DescribeSecurityGroups" => set("securityGroupInfo", [json!({"groupId": "sg-1", "groupName": "nodes"})]),
            "DescribeImages" => set("imagesSet", form.ids("ami-").map(|id| {
                json!({"imageId": id, "name": id, "architecture": if id.ends_with('a') { "arm64" } else { "x86_64" }, "creationDate": "2026-01-01T00:00:00Z"})
            })),
            "DescribeCapacityReservations" => set("capacityReservationSet", form.ids("cr-").map(|id| json!({
                "capacityReservationId": id, "ownerId": "123456789012", "instanceType": self.reservations[id][0], "availabilityZone": self.reservations[id][1], "state": "active",
                "reservationType": "default", "instanceMatchCriteria": "targeted", "availableInstanceCount": u8::from(self.is_free(id)),
            }))),
            "DescribeInstances" => {
                let is_meant = |id: &String| form.ids("i-").next().is_none() || form.ids("i-").any(|asked| asked == id);
                let running = self.instances.iter().filter(|(id, instance)| is_meant(id) && !instance.is_ended);
                set("reservationSet", running.map(|(_, instance)| json!({"instancesSet": [instance.description]})))
            }
            "TerminateInstances" => set("instancesSet", form.ids("i-").map(|id| {
                self.instances.entry(id.clone()).and_modify(|instance| instance.is_ended = true);
                json!({"instanceId": id, "currentState": {"name": "terminated"}})
            })),
            "CreateLaunchTemplate" => {
                let name = form.get("LaunchTemplateName");
                let template = format!("lt-{name}");
                self.targets.extend(form.ids("cr-").map(|id| (template.clone(), id.clone())));
                json!({"launchTemplate": {"launchTemplateName": name, "launchTemplateId": template}})
            }
            // The provider creates a template only if it is missing, and remembers it afterwards.
            "DescribeLaunchTemplates" if !form.get("LaunchTemplateName.1").is_empty() => return Err("InvalidLaunchTemplateName.NotFoundException"),
            "CreateFleet" => self.create_fleet(form),
            "CreateTags" | "DeleteLaunchTemplate" | "DescribeLaunchTemplates" | "DescribeInstanceStatus" => json!({}),
            _ => return Err("InvalidAction"),
        })
    }

    fn is_free(&self, reservation: &str) -> bool {
        self.instances.values().all(|instance| instance.is_ended || instance.description["capacityReservationId"] != reservation)
    }

    /// Launches the cheapest offers that have capacity. Each offer that was tried in vain is an error.
    fn create_fleet(&mut self, form: &Form) -> Value {
        let capacity = form.get("TargetCapacitySpecification.DefaultTargetCapacityType");
        let wanted: usize = form.get("TargetCapacitySpecification.TotalTargetCapacity").parse().unwrap();
        let mut offers: Vec<(&str, &str)> = form.ending(".InstanceType").collect();
        offers.sort_by(|(_, one), (_, other)| self.prices[*one].total_cmp(&self.prices[*other]));
        let mut launched = Vec::new();
        let mut errors = Vec::new();
        for (offer, kind) in offers {
            let field = |name: &str| form.get(&format!("{offer}.{name}"));
            let template = form.get(&format!("{}.LaunchTemplateSpecification.LaunchTemplateId", offer.split(".Overrides").next().unwrap()));
            let reservation = self.targets.get(template).cloned();
            let zone = field("AvailabilityZone");
            let overrides =
                json!({"instanceType": kind, "subnetId": field("SubnetId"), "availabilityZone": zone, "imageId": field("ImageId")});
            let echo = json!({"launchTemplateSpecification": {"launchTemplateId": template}, "overrides": overrides});
            let is_short = self.short.contains(&[kind.split('.').next().unwrap(), zone, capacity].map(String::from));
            while launched.len() < wanted && reservation.as_ref().map_or(!is_short, |id| self.is_free(id)) {
                let id = self.launch(form, &overrides, capacity, reservation.as_deref());
                launched
                    .push(json!({"launchTemplateAndOverrides": echo, "lifecycle": capacity, "instanceIds": [id], "instanceType": kind}));
            }
            if launched.len() == wanted {
                break;
            }
            let code = if reservation.is_some() { "ReservationCapacityExceeded" } else { "InsufficientInstanceCapacity" };
            errors
                .push(json!({"launchTemplateAndOverrides": echo, "lifecycle": capacity, "errorCode": code, "errorMessage": "no capacity"}));
        }
        json!({"fleetId": "fleet-1", "errorSet": errors, "fleetInstanceSet": launched})
    }

    fn launch(&mut self, form: &Form, offer: &Value, capacity: &str, reservation: Option<&str>) -> String {
        let id = format!("i-{:017x}", self.instances.len());
        let tags: BTreeMap<&str, &str> = form.ending(".Key").map(|(tag, key)| (key, form.get(&format!("{tag}.Value")))).collect();
        let description = json!({
            "instanceId": id, "imageId": offer["imageId"], "instanceType": offer["instanceType"], "subnetId": offer["subnetId"], "launchTime": now(),
            "instanceState": {"name": "running"}, "placement": {"availabilityZone": offer["availabilityZone"], "tenancy": "default"},
            "groupSet": [{"groupId": "sg-1"}], "tagSet": Vec::from_iter(tags.iter().map(|(key, value)| json!({"key": key, "value": value}))),
            "spotInstanceRequestId": (capacity == "spot").then_some("sir-1"), "capacityReservationId": reservation,
            "capacityReservationSpecification": {"capacityReservationPreference": reservation.map_or("none", |_| "capacity-reservations-only")},
        });
        let kind = offer["instanceType"].as_str().unwrap().into();
        self.instances.insert(
            id.clone(),
            Instance { kind, pool: tags["karpenter.sh/nodepool"].into(), launched: now(), is_ended: false, description },
        );
        id
    }
}

fn set(name: &str, items: impl IntoIterator<Item = Value>) -> Value {
    json!({name: Vec::from_iter(items)})
}

/// The SDK ignores the case of names, so those of the instance types can stay as they are.
fn xml(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            fields.iter().filter(|(_, field)| !field.is_null()).map(|(name, field)| format!("<{name}>{}</{name}>", xml(field))).collect()
        }
        Value::Array(items) => items.iter().map(|item| format!("<item>{}</item>", xml(item))).collect(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
