//! The steps of the benchmark. One cluster is filled more and more. At each size, all cases are measured, each pass
//! beside a raw list.

use std::process::ExitCode;

use crate::{
    Flags,
    fleet::{Fleet, Mood, SLOTS},
    process::{Cost, cost, program},
    report::{self, Seen},
    requests::during,
    wire::Wire,
};

struct Stage {
    fleet: Fleet,
    kubeconfig: String,
    wire: Wire,
    runs: usize,
}

/// Measures everything, and prints it.
#[tokio::main]
pub async fn bench(flags: &Flags) -> ExitCode {
    println!("bench: starting a control plane");
    let fleet = Fleet::start().await;
    let kubeconfig = fleet.plane.kubeconfig_for("node-rotation-system", "noderotation").await.unwrap();
    let wire = Wire::before(&kubeconfig).await;
    let mut stage = Stage { fleet, kubeconfig: kubeconfig.display().to_string(), wire, runs: flags.runs };
    let mut seen = Vec::new();
    for &claims in &flags.sizes {
        let begun = std::time::Instant::now();
        stage.fleet.grow(claims).await;
        stage.fleet.fill(claims * flags.pods).await;
        println!("bench: {}; filled in {:.0?}", stage.fleet, begun.elapsed());
        if claims == flags.sizes[0] {
            println!("bench: mean sizes in bytes: {:?}", stage.fleet.sizes().await);
        }
        for mood in [Mood::Outside, Mood::Gated, Mood::Rotating] {
            seen.push(stage.measure(mood, claims, claims * flags.pods).await);
            report::print(&seen[seen.len() - 1]);
        }
    }
    let largest = flags.sizes[flags.sizes.len() - 1];
    // Only then one pool has enough nodes.
    if largest >= 1000 {
        seen.push(stage.measure(Mood::Surging, largest, largest * flags.pods).await);
        report::print(&seen[seen.len() - 1]);
        stage.fleet.reset().await;
        stage.fleet.crowd().await;
        report::print(&stage.measure(Mood::Crowded, largest, largest * flags.pods).await);
    }
    stage.fleet.empty().await;
    println!("bench: {}", stage.fleet);
    let without_pods = stage.measure(Mood::Outside, largest, 0).await;
    report::print(&without_pods);
    report::verdict(&seen, &without_pods)
}

impl Stage {
    async fn measure(&self, mood: Mood, claims: usize, pods: usize) -> Seen {
        self.fleet.turn(mood).await;
        self.fleet.stir().await;
        if mood == Mood::Surging {
            for _ in 0..SLOTS {
                self.pass(&self.kubeconfig);
                self.settle(mood).await;
            }
            assert_eq!(self.fleet.rotating().await.len(), SLOTS, "each pass starts one rotation");
        }
        let (mut passes, mut lists) = (Vec::new(), Vec::new());
        // After a pass that starts rotations, its changes must be undone. Otherwise the next pass has other work.
        for _ in 0..=self.runs {
            passes.push(self.pass(&self.kubeconfig));
            if mood == Mood::Crowded {
                assert_eq!(self.fleet.rotating().await.len(), 1, "the pass starts a rotation");
            }
            self.settle(mood).await;
            lists.push(self.raw(&self.kubeconfig));
        }
        // Counting takes time, so it has its own runs.
        let counted = self.wire.kubeconfig.display().to_string();
        let requests = during(&self.fleet.plane, || self.pass(&counted)).await;
        let traffic = self.wire.take();
        self.settle(mood).await;
        let raw_requests = during(&self.fleet.plane, || self.raw(&counted)).await.len();
        let raw_traffic = self.wire.take();
        let (pass, raw) = (Cost::median(&passes[1..]), Cost::median(&lists[1..]));
        Seen { mood, claims, pods, pass, raw, requests, traffic, raw_requests, raw_traffic }
    }

    async fn settle(&self, mood: Mood) {
        if matches!(mood, Mood::Rotating | Mood::Crowded) {
            self.fleet.reset().await;
        }
        if mood == Mood::Surging {
            self.fleet.restart_waits().await;
        }
        self.fleet.stir().await;
    }

    fn pass(&self, kubeconfig: &str) -> Cost {
        cost(&[&program(), "run", "--kubeconfig", kubeconfig])
    }

    fn raw(&self, kubeconfig: &str) -> Cost {
        cost(&[&std::env::current_exe().unwrap().display().to_string(), "list", kubeconfig])
    }
}
